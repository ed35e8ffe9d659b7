package redisnode

import (
	"context"
	"maps"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// startWatchedMaster returns a cluster of one member, and a watch that has yet to ask it. The
// watch's directory knows only the outdated members "ab".
func startWatchedMaster(t *testing.T) (*redisproc.TestServer, *memberWatch) {
	t.Parallel()
	s := redisproc.StartForTest(t, redisproc.Options{Cluster: true, Args: []string{"--cluster-require-full-coverage", "no"}})
	slot := stored.Slot(stored.Marker)
	s.Do("cluster", "addslots", slot, slot+1)
	poll.Until(t, "the cluster is up", func() bool { return parseInfo(s.Do("cluster", "info"))["cluster_state"] == "ok" })
	n := newNode(&redis.Options{Addr: s.Addr(), DialTimeout: time.Minute})
	c, err := n.connect(t.Context(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	w := &memberWatch{directory: new(directory), server: n, lockConn: c}
	t.Cleanup(w.disconnect)
	w.directory.recognize("", listMembers("ab"))
	w.directory.masterID.Store(s.Do("cluster", "myid"))
	return s, w
}

// hasLearned reports whether w has replaced the members from startWatchedMaster.
func hasLearned(w *memberWatch) bool {
	return !maps.Equal(w.directory.members.Load().(memberList), listMembers("ab"))
}

func TestMemberWatchForgetsRemovedMembers(t *testing.T) {
	s, w := startWatchedMaster(t)
	if err := w.refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, same := w.directory.recognize("", listMembers("ab")); same {
		t.Error("the former members are recognized")
	}
	if _, same := w.directory.recognize("", memberList{s.Addr(): s.Do("cluster", "myid")}); !same {
		t.Error("the master is not recognized")
	}
}

func TestMemberWatchIgnoresAnotherProcess(t *testing.T) {
	_, w := startWatchedMaster(t)
	w.lockConn.peer.RunID = "another"
	if err := w.refresh(t.Context()); err != nil || hasLearned(w) {
		t.Errorf("got error %v and members %v, want the old members", err, w.directory.members.Load())
	}
}

func TestMemberWatchIgnoresServerWithoutSlot(t *testing.T) {
	s, w := startWatchedMaster(t)
	s.Do("cluster", "delslots", stored.Slot(stored.Marker))
	if err := w.refresh(t.Context()); !redis.HasErrorPrefix(err, "CLUSTERDOWN") || hasLearned(w) {
		t.Errorf("got error %v and members %v, want CLUSTERDOWN and the old members", err, w.directory.members.Load())
	}
}

func TestMemberWatchIgnoresEmptyList(t *testing.T) {
	s, w := startWatchedMaster(t)
	proxy := redisproc.ProxyForTest(t, s.Addr())
	w.server.opts.Addr = proxy.Addr()
	slot := stored.Slot(stored.Marker)
	s.Do("config", "set", "cluster-allow-reads-when-down", "yes")
	s.Do("cluster", "delslots", slot, slot+1)
	proxy.Intercept(func(r redisproc.Request) redisproc.Verdict {
		if r.Name() == "pttl" {
			s.Do("cluster", "addslots", slot)
		}
		return redisproc.Forward
	})
	if err := w.refresh(t.Context()); err != nil || hasLearned(w) {
		t.Errorf("got error %v and members %v, want the old members", err, w.directory.members.Load())
	}
}

func TestMemberWatchUsesRotatedCredentials(t *testing.T) {
	s, w := startWatchedMaster(t)
	for _, user := range []string{"old", "new"} {
		s.Do("acl", "setuser", user, "on", ">secret", "~*", "+@all")
	}
	w.server.opts.Username, w.server.opts.Password = "old", "secret"
	if err := w.refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.queryConn.credentials.OnNext(auth.NewBasicCredentials("new", "secret"))
	s.Do("acl", "setuser", "old", "-cluster")
	if err := w.refresh(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestMemberWatchEndsWhenDenied(t *testing.T) {
	s, w := startWatchedMaster(t)
	s.Do("acl", "setuser", "default", "-cluster")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	w.run(ctx, time.Millisecond)
	if ctx.Err() != nil || w.queryConn != nil {
		t.Error("the watch kept asking, or kept its connection")
	}
}

func TestMemberWatchEndsDuringHang(t *testing.T) {
	hangs := map[string]func(t *testing.T, w *memberWatch, hang func()){
		"Dialer": func(_ *testing.T, w *memberWatch, hang func()) {
			w.server.opts.Dialer = func(context.Context, string, string) (net.Conn, error) {
				hang()
				return nil, net.ErrClosed
			}
		},
		"server": func(t *testing.T, w *memberWatch, hang func()) {
			proxy := redisproc.ProxyForTest(t, w.lockConn.addr)
			w.server.opts.Addr = proxy.Addr()
			proxy.Intercept(func(r redisproc.Request) redisproc.Verdict {
				if r.Mentions("slots") {
					hang()
				}
				return redisproc.Forward
			})
		},
	}
	for name, install := range hangs {
		t.Run(name, func(t *testing.T) {
			_, w := startWatchedMaster(t)
			patience, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			hung := make(chan struct{})
			install(t, w, sync.OnceFunc(func() {
				close(hung)
				<-patience.Done()
			}))
			w.lockConn.background.add(func(ctx context.Context) { w.run(ctx, time.Millisecond) })
			w.lockConn.background.start()
			<-hung
			if err := w.lockConn.Send(t.Context(), nil); err != nil {
				t.Errorf("the node's own connection: %v", err)
			}
			w.lockConn.Close()
			if patience.Err() != nil {
				t.Error("Close waited for the end of the hang")
			}
		})
	}
}
