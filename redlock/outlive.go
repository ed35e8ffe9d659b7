package redlock

import (
	"context"
	"reflect"
)

// mayOutlive reports whether ctx may remain active after its ancestor is canceled, as with
// context.WithoutCancel or a context of an unknown type that has its own Done channel.
func mayOutlive(ctx, ancestor context.Context) bool {
	for ctx != nil && ctx.Done() != ancestor.Done() {
		ctx = cancelingParent(ctx)
	}
	return ctx == nil
}

// cancelingParent returns the parent whose end is known to end ctx, or nil. It runs none of the
// application's code: the String method of a context would format its values, which can block.
func cancelingParent(ctx context.Context) context.Context {
	switch c := ctx.(type) {
	case *leaseContext:
		return c.Context
	case interface{ DelayedParent() context.Context }: // from httpguard.SubmitOnce
		return c.DelayedParent()
	}
	v := reflect.Indirect(reflect.ValueOf(ctx))
	if v.Kind() != reflect.Struct {
		return nil
	}
	if pkg := v.Type().PkgPath(); pkg != "context" && pkg != "os/signal" {
		return nil
	}
	// Each of the standard library's contexts embeds its parent, except that of WithoutCancel.
	parent := v.FieldByName("Context")
	if !parent.IsValid() {
		return nil
	}
	return parent.Interface().(context.Context)
}
