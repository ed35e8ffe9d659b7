package peer

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
)

func TestNeedsLargerPool(t *testing.T) {
	c := redis.NewClient(&redis.Options{}) // never connects
	defer c.Close()
	size := c.Options().PoolSize
	for _, test := range []struct {
		lock  Library
		urls  string
		calls int
		want  bool
	}{
		{redsyncLibrary, "", size, false},
		{redsyncLibrary, "", size + 1, true},
		{redsyncFailFastLibrary, "redis://a", size + 1, true},
		{redsyncLibrary, "redis://a redis://b?pool_size=5", size + 1, false},
		{redislockLibrary, "redis://a redis://b?pool_size=5", size + 1, true},
		{redislockLibrary, "redis://a?max_active_conns=5", size + 1, false},
		{rueidisLibrary, "", size + 1, false},
		{quorumlockLibrary, "", size + 1, false},
	} {
		if got := test.lock.NeedsLargerPool(strings.Fields(test.urls), test.calls); got != test.want {
			t.Errorf("%s on %q with %d calls: got %v, want %v", test.lock.Name, test.urls, test.calls, got, test.want)
		}
	}
}

func TestOpenFillsPool(t *testing.T) {
	for _, l := range []Library{redsyncLibrary, redislockLibrary} {
		s, site := restrictedSite(t, l)
		site.PoolSize = dialBatch + 8
		locker := open(t, l, site)
		if got := strings.Count(s.Do("client", "list"), "user=bench"); got != site.PoolSize {
			t.Errorf("%s: got %d authenticated connections, want %d", l.Name, got, site.PoolSize)
		}
		before := s.Calls("hello")
		var wg sync.WaitGroup
		for i := range site.PoolSize {
			wg.Go(func() {
				if _, err := locker.Acquire(t.Context(), fmt.Sprint(i)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if more := s.Calls("hello") - before; more != 0 {
			t.Errorf("%s: got %d handshakes after Open, want none", l.Name, more)
		}
	}
}

func TestOpenFailsIfPoolExceedsMaxClients(t *testing.T) {
	s, site := restrictedSite(t, redislockLibrary)
	s.Do("config", "set", "maxclients", 4)
	site.PoolSize = 8
	if _, err := redislockLibrary.Open(site); err == nil {
		t.Error("Open succeeded with part of the pool")
	}
}
