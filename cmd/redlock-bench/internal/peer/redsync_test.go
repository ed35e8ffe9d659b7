package peer

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestRedsyncFailFastIgnoresHungNode(t *testing.T) {
	redisproc.Require(t)
	lock, ok := Named("redsync-failfast")
	if !ok {
		t.Fatal("redsync-failfast is missing from All")
	}
	site := Site{TTL: time.Hour}
	var servers []*redisproc.Server
	for range 3 {
		s := redisproc.StartForTest(t, redisproc.Options{}).Server
		servers = append(servers, s)
		site.URLs = append(site.URLs, "redis://"+s.Addr()+"?read_timeout=1h")
	}
	if err := servers[0].Stop(); err != nil {
		t.Fatal(err)
	}
	defer servers[0].Cont()
	// Without WithFailFast, the calls block until the node resumes.
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { servers[0].Cont() })
	lease, err := open(t, lock, site).Acquire(ctx, "k")
	if err == nil {
		err = lease.Release(ctx)
	}
	if waited := !stop(); waited || err != nil {
		t.Errorf("waited for the hung node: %t, error: %v", waited, err)
	}
}
