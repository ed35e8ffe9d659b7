package preflight

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// PrintWarnings writes r.Warnings to w.
func (r Result) PrintWarnings(w io.Writer) {
	for _, warning := range r.Warnings {
		fmt.Fprintf(w, "\nwarning: %s\n", warning)
	}
}

// CountDown waits for d, and prints the remaining time: every five seconds during the last
// minute, and every minute before that. It returns an error if ctx is done first.
func CountDown(ctx context.Context, w io.Writer, d time.Duration) error {
	for d > 0 {
		step := 5 * time.Second
		if d > time.Minute {
			step = time.Minute
		}
		left := (d - 1).Truncate(step)
		if err := clock.Sleep(ctx, clock.System{}, d-left); err != nil {
			return interruption(ctx)
		}
		if left > 0 {
			fmt.Fprintf(w, "  %v left\n", left)
		}
		d = left
	}
	return nil
}
