package redisnode

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestSilenceLimitRestartsWithEachReply(t *testing.T) {
	const silence, total = time.Second, 3 * time.Second
	for replies, want := range []struct{ after, limit time.Duration }{
		{silence, silence},
		{900*time.Millisecond + silence, silence},
		{1800*time.Millisecond + silence, silence},
		{total, total},
	} {
		bubble.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, cancel := withSilenceLimit(t.Context(), silence, total)
			defer cancel()
			child, cancel := context.WithCancel(ctx)
			defer cancel()
			for range replies {
				time.Sleep(900 * time.Millisecond)
				replyRecorder(child)()
			}
			if _, ok := ctx.limitReached(); ok {
				t.Errorf("%d replies: a limit is reached early", replies)
			}
			<-child.Done()
			limit, ok := ctx.limitReached()
			if took := time.Since(began); took != want.after || !ok || limit != want.limit || child.Err() != context.DeadlineExceeded {
				t.Errorf("%d replies: %v after %v with limit %v, want a timeout %+v", replies, child.Err(), took, limit, want)
			}
		})
	}
}
