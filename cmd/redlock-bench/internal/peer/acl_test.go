package peer

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// restrictedSite starts a server whose user has only the grants that l declares.
func restrictedSite(t *testing.T, l Library) (*redisproc.TestServer, Site) {
	s := redisproc.StartForTest(t, redisproc.Options{})
	s.Do("acl", "setuser", "bench", "on", ">secret", "~test:*", "+set", "+get", "+mget", "+del", "+pttl", "+pexpire", "+eval", "+evalsha")
	for _, command := range l.Commands {
		s.Do("acl", "setuser", "bench", "+"+command)
	}
	return s, Site{URLs: []string{"redis://bench:secret@" + s.Addr()}, Prefix: "test:"}
}

func TestCommandsSufficeForHandover(t *testing.T) {
	// rueidislock's defaults use the same commands, but can hang on a busy machine.
	for _, l := range []Library{redsyncLibrary, redsyncFailFastLibrary, redislockLibrary, rueidisLibrary} {
		t.Run(l.Name, func(t *testing.T) {
			s, site := restrictedSite(t, l)
			if l.Name == rueidisLibrary.Name && redisproc.IsBefore(t, 7) {
				t.Skip("needs Redis 7") // rueidislock uses SET PXAT
			}
			holder, waiter := open(t, l, site), open(t, l, site)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			lease, err := holder.Acquire(ctx, "k")
			if err != nil {
				t.Fatal(err)
			}
			short, stop := context.WithTimeout(ctx, 100*time.Millisecond)
			defer stop()
			if _, err := waiter.Acquire(short, "k"); err == nil {
				t.Error("a second client acquired a held lock")
			}
			if l.Name == rueidisLibrary.Name && !testing.Short() {
				poll.Until(t, "a renewal", func() bool { return s.Calls("pexpireat") > 0 })
			}
			if err := lease.Release(ctx); err != nil {
				t.Error(err)
			}
			if _, err := waiter.Acquire(ctx, "k"); err != nil {
				t.Error(err)
			}
			if log := s.Do("acl", "log"); strings.Contains(log, "context lua") {
				t.Errorf("the server denied a command in a script: %s", log)
			}
		})
	}
}
