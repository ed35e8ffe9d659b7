package clock

import (
	"context"
	"time"
)

// Sleep blocks until d has elapsed on c and returns nil. If ctx is done before
// or during the wait, Sleep returns ctx.Err() immediately.
func Sleep(ctx context.Context, c Clock, d time.Duration) error {
	if err := ctx.Err(); err != nil || d <= 0 {
		return err
	}
	t := c.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
