package redlock

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func refuseDial(context.Context, string, string) (net.Conn, error) { return nil, errors.New("refused") }

func TestOpenChoosesNodes(t *testing.T) {
	addrs := []string{"127.0.0.1:1"}
	plain := redis.NewClient(&redis.Options{Addr: addrs[0], Dialer: refuseDial})
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, Dialer: refuseDial})
	sentinel := redis.NewFailoverClusterClient(&redis.FailoverOptions{MasterName: "main", SentinelAddrs: addrs, Dialer: refuseDial})
	ring := redis.NewRing(&redis.RingOptions{})
	for _, c := range []redis.UniversalClient{plain, cluster, sentinel, ring} {
		defer c.Close()
	}
	for _, test := range []struct {
		name    string
		client  redis.UniversalClient
		cfg     Config
		nodes   int
		invalid string
	}{
		{name: "plain", client: plain, nodes: 1},
		{name: "cluster", client: cluster, cfg: Config{KeyPrefix: "lock:"}, nodes: 3},
		{name: "wrapped cluster", client: struct{ *redis.ClusterClient }{cluster}, cfg: Config{BestEffort: true}, nodes: 3},
		{name: "hash tag", client: cluster, cfg: Config{KeyPrefix: "{lock}:"}, nodes: 1},
		{name: "Sentinel as a cluster client", client: sentinel, cfg: Config{KeyPrefix: "lock:"}, nodes: 1},
		{name: "half a hash tag", client: cluster, cfg: Config{KeyPrefix: "{lock:"}, invalid: "remove the braces"},
		{name: "Strict with BestEffort", client: plain, cfg: Config{Strict: true, BestEffort: true}, invalid: "cannot both be set"},
		{name: "nil", invalid: "is nil"},
		{name: "nil cluster", client: (*redis.ClusterClient)(nil), invalid: "is nil"},
		{name: "ring", client: ring, invalid: "set a new Config.KeyPrefix and deploy twice"},
	} {
		switch l, err := Open(test.client, test.cfg); {
		case err == nil:
			if l.nodes.Len() != test.nodes {
				t.Errorf("%s: got %d nodes, want %d", test.name, l.nodes.Len(), test.nodes)
			}
			mustCloseLocker(t, l)
		case test.invalid == "" || !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), test.invalid):
			t.Errorf("%s: got %v, want %d nodes or ErrInvalid with %q", test.name, err, test.nodes, test.invalid)
		}
	}
}

func TestOpenSharesLocksWithDial(t *testing.T) {
	s := startServer(t, redisproc.Options{})
	cfg := Config{KeyPrefix: "lock:", TTL: realServerConfig().TTL}
	MarkUnused(t, []Node{s.node()}, cfg)
	opened, err := Open(s.admin, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer mustCloseLocker(t, opened)
	dialed, err := Dial([]string{s.Addr()}, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer mustCloseLocker(t, dialed)
	mustBeReady(t, dialed)
	err = opened.WithMaxWait(hangTimeout).Do(t.Context(), "k", func(context.Context, *Lease) error {
		if keys := s.keys(t); !slices.Equal(keys, []string{"lock:k"}) {
			t.Errorf("keys: %q", keys)
		}
		_, err := dialed.TryAcquire(t.Context(), "k")
		return err
	})
	if !Ran(err) || !errors.Is(err, ErrHeld) {
		t.Errorf("got %v, want ErrHeld from inside the function", err)
	}
}
