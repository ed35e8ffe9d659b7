package redisproc

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
)

// surveyTimeout limits how long a paused server can delay a survey.
const surveyTimeout = time.Second

// A group holds the state that SentinelGroup and Cluster have in common. It does
// not change after start-up.
type group struct {
	members   []*Server
	sentinels []*Server
	certs     *certificates // nil without TLS
	network   *network      // nil unless the group is Partitionable
}

// Members returns the servers that hold data, initial masters first. The order
// does not change after a failover.
func (g *group) Members() []*Server { return slices.Clone(g.members) }

// TLSConfig returns a new client configuration that trusts the group's
// certificate, or nil if the group does not use TLS. The certificate is valid for
// 127.0.0.1 and localhost.
func (g *group) TLSConfig() *tls.Config {
	if g.certs == nil {
		return nil
	}
	return g.certs.clientConfig()
}

// CAFile returns the path of the CA's certificate in PEM format, or "" if the
// group does not use TLS.
func (g *group) CAFile() string {
	if g.certs == nil {
		return ""
	}
	return g.certs.caFile()
}

// Close kills all processes and removes their files. It may be called more than
// once.
func (g *group) Close() (err error) {
	for _, s := range slices.Concat(g.sentinels, g.members) {
		err = errors.Join(err, s.Close())
	}
	if g.network != nil {
		g.network.close()
	}
	if g.certs != nil {
		err = errors.Join(err, os.RemoveAll(g.certs.dir))
	}
	return err
}

// addMember starts a server that can act as a master or a replica.
func (g *group) addMember(ctx context.Context, o Options, password, config string) error {
	// After a diskless transfer, a master can withhold writes for a second from a
	// replica that appears to be online.
	args := []string{"--repl-diskless-sync", "no", "--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1"}
	if password != "" {
		args = append(args, "--masterauth", password)
	}
	o.Args = append(args, o.Args...)
	start := startServer
	if g.network != nil {
		start = g.network.startRelayed
	}
	s, err := start(ctx, o, memberOptions{password: password, certs: g.certs, config: config})
	if err == nil {
		g.members = append(g.members, s)
	}
	return err
}

// member returns the member that announces port, or nil.
func (g *group) member(port string) *Server {
	for _, s := range g.members {
		if s.announcedPort() == port {
			return s
		}
	}
	return nil
}

// replicaCount applies the default to a Replicas option.
func replicaCount(option, byDefault int) int { return max(0, cmp.Or(option, byDefault)) }

// milliseconds formats a timeout option, which defaults to one second.
func milliseconds(d time.Duration) string {
	return strconv.FormatInt(cmp.Or(d, time.Second).Milliseconds(), 10)
}

func addrs(servers []*Server) (list []string) {
	for _, s := range servers {
		list = append(list, s.Addr())
	}
	return list
}

// survey queries servers concurrently. It omits those that fail or time out.
func survey[T any](ctx context.Context, servers []*Server, query func(context.Context, *Server) (T, error)) map[*Server]T {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	var (
		wg      sync.WaitGroup
		mu      sync.Mutex // guards results
		results = map[*Server]T{}
	)
	for _, s := range servers {
		wg.Go(func() {
			if result, err := query(ctx, s); err == nil {
				mu.Lock()
				defer mu.Unlock()
				results[s] = result
			}
		})
	}
	wg.Wait()
	return results
}

// waitSynced waits until replicas are online and have applied the writes that
// master had accepted before the call.
func waitSynced(ctx context.Context, master *Server, replicas []*Server) error {
	before, err := master.do(ctx, "INFO", "replication")
	if err != nil {
		return err
	}
	want, _ := strconv.ParseInt(before.info("master_repl_offset"), 10, 64)
	return poll.Retry(ctx, func() error {
		for _, s := range replicas {
			r, err := s.do(ctx, "INFO", "replication")
			if err != nil {
				return err
			}
			offset, _ := strconv.ParseInt(r.info("slave_repl_offset"), 10, 64)
			if r.info("master_link_status") != "up" || r.info("master_port") != master.announcedPort() || offset < want {
				return fmt.Errorf("replica %s is not in sync", s.Addr())
			}
		}
		r, err := master.do(ctx, "INFO", "replication")
		if err == nil && strings.Count(r.text, "state=online") < len(replicas) {
			return fmt.Errorf("not all replicas of %s are online", master.Addr())
		}
		return err
	})
}
