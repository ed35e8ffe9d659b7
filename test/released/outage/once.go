package main

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/redlock/jobs"
)

func init() {
	sentinels["ErrSkipped"] = jobs.ErrSkipped
	calls["Once"] = func(ctx context.Context, c client) error {
		return jobs.Once(ctx, c.locker, c.key, 10*time.Second, succeed)
	}
}
