package redisnode

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// A failureRecorder counts failed operations.
type failureRecorder struct {
	noRecorder
	failures atomic.Int64
}

func (r *failureRecorder) RecordError(context.Context, string, redis.ConnInfo, string, bool, int) {
	r.failures.Add(1)
}

// This test is not parallel, because the recorder is global.
func TestHandshakeIsNotInApplicationMetrics(t *testing.T) {
	s := redisproc.StartForTest(t, redisproc.Options{})
	s.Do("acl", "setuser", "default", "-client")
	var r failureRecorder
	redis.SetOTelRecorder(&r)
	defer redis.SetOTelRecorder(nil)
	c := redis.NewClient(&redis.Options{Addr: s.Addr(), DialTimeout: time.Minute})
	defer c.Close()
	if err := connectBound(t, FromClient(c)); err != nil {
		t.Fatal(err)
	}
	if n := r.failures.Load(); n > 0 {
		t.Errorf("the application's recorder saw %d failures", n)
	}
	c.ClientID(t.Context())
	if r.failures.Load() == 0 {
		t.Error("the recorder missed a failure of the application's own client")
	}
}
