package main

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/redlock/jobs"
)

func init() {
	calls["Ensure"] = func(ctx context.Context, c client) error {
		return jobs.Ensure(ctx, c.locker, c.key, time.Hour, succeed)
	}
}
