package redlock

import (
	"context"
	"reflect"

	"github.com/quorumlock/quorumlock/internal/txscope"
)

// mayOutlive reports whether ctx may remain active after its ancestor is canceled, as with
// context.WithoutCancel or a context of an unknown type that has its own Done channel.
func mayOutlive(ctx, ancestor context.Context) bool {
	for ctx != nil && ctx.Done() != ancestor.Done() {
		ctx = cancelingParent(ctx)
	}
	return ctx == nil
}

// cancelingParent returns the parent whose end is known to end ctx, or nil. It does not call the
// String method of ctx, which would format the application's values, and so could block.
func cancelingParent(ctx context.Context) context.Context {
	if pair, ok := ctx.Value(txscope.ParentKey).([2]context.Context); ok && pair[0] == ctx {
		return pair[1]
	}
	v := reflect.Indirect(reflect.ValueOf(ctx))
	if v.Kind() != reflect.Struct {
		return nil
	}
	field, ok := v.Type().FieldByName("Context")
	if !ok || !field.Anonymous { // of the standard contexts, only that of WithoutCancel does not embed its parent
		return nil
	}
	embedded, err := v.FieldByIndexErr(field.Index)
	if err != nil {
		return nil
	}
	parent, ok := embedded.Interface().(context.Context)
	standard := v.Type().PkgPath() == "context" || v.Type().PkgPath() == "os/signal"
	if ok && (standard || parent.Done() == ctx.Done()) {
		return parent
	}
	return nil
}
