package main

import "context"

func init() {
	calls["TryDo"] = func(ctx context.Context, c client) error { return c.locker.TryDo(ctx, c.key, succeed) }
	calls["TryAcquireAll"] = func(ctx context.Context, c client) error {
		_, err := c.locker.TryAcquireAll(ctx, []string{c.key + ":a", c.key + ":b"})
		return err
	}
}
