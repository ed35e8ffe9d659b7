package telemetry_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/redlock"
)

// The probe lists unavailable nodes and reports ready as long as a quorum
// remains.
func TestWatchIsReadyWithQuorum(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var servers []*respfake.Server
		var nodes []redlock.Node
		for _, addr := range []string{"10.0.0.1:6379", "10.0.0.2:6379", "10.0.0.3:6379"} {
			s := respfake.New(respfake.Options{})
			t.Cleanup(s.Close)
			servers = append(servers, s)
			nodes = append(nodes, redlock.Redis(&redis.Options{Addr: addr, Dialer: s.Dialer()}))
		}
		cfg := redlock.Config{DurableNodes: true, Clock: clock.NewSkewed(1)}
		if err := redlock.InitUnused(t.Context(), nodes, cfg); err != nil {
			t.Fatal(err)
		}
		l, err := redlock.New(nodes, cfg)
		if err != nil {
			t.Fatal(err)
		}
		w := newFixture(t, shop)
		watch := w.Watch(l)
		probe := func() (status int, text string) {
			out := httptest.NewRecorder()
			watch.ServeHTTP(out, httptest.NewRequest("GET", "/readyz", nil))
			if !json.Valid(out.Body.Bytes()) {
				t.Errorf("%s", out.Body)
			}
			return out.Code, out.Body.String()
		}
		expect := func(status int, parts ...string) {
			t.Helper()
			got, text := probe()
			if got != status {
				t.Errorf("%d, want %d: %s", got, status, text)
			}
			for _, part := range parts {
				if !strings.Contains(text, part) {
					t.Errorf("%q is not in %s", part, text)
				}
			}
		}

		expect(http.StatusServiceUnavailable, "is Watch.Run running?")
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { watch.Run(ctx); close(ended) }()
		time.Sleep(15 * time.Second)
		expect(http.StatusOK, `"voters":3`, `"quorum":2`)
		servers[1].Hang()
		time.Sleep(15 * time.Second)
		expect(http.StatusOK, `"voters":2`, `"node":"10.0.0.2:6379"`, "does not answer")
		if want := `quorumlock_lock_node_voting{server_address="10.0.0.2:6379"} 0`; !slices.Contains(w.series(), want) {
			t.Errorf("missing series %s", want)
		}
		servers[0].Refuse(true)
		time.Sleep(15 * time.Second)
		expect(http.StatusServiceUnavailable, "no quorum: 1 of 3 nodes can vote, need 2", `"node":"10.0.0.1:6379"`)

		servers[0].Refuse(false)
		servers[1].Continue()
		time.Sleep(time.Minute)
		expect(http.StatusOK, `"voters":3`)
		stop()
		<-ended
		time.Sleep(2 * time.Minute)
		expect(http.StatusServiceUnavailable, "the last audit was 2m")
		l.Close(t.Context())
	})
}
