package local

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestSupervisorStartReturnsIfAlreadyCanceled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		c := &supervisor{running: make([]*Instance, instances), out: io.Discard}
		if err := c.start(ctx); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		c.all.Wait()
	})
}
