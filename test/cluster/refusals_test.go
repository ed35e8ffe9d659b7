package cluster

import (
	"net"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
)

// A refusal is a fault that makes a node reply with errors.
type refusal struct {
	code string // Redis error code
	// begin injects the fault and returns a function that heals it.
	begin func(s *scenario, n *nodes.Node) (end func())
}

var (
	readOnly    = refusal{code: "READONLY", begin: followSelf}
	outOfMemory = refusal{code: "OOM", begin: commands(
		[]any{"CONFIG", "SET", "maxmemory", "1"}, []any{"CONFIG", "SET", "maxmemory", "0"})}
	password = refusal{code: "NOAUTH", begin: changePassword}
	busy     = refusal{code: "BUSY", begin: endlessScript}
)

// commands returns a fault injector that sends the command first to start the
// fault and the command last to heal it.
func commands(first, last []any) func(*scenario, *nodes.Node) func() {
	return func(s *scenario, n *nodes.Node) func() {
		s.Helper()
		s.must(n.Admin.Do(s.ctx, first...).Err())
		return func() { s.must(n.Admin.Do(s.ctx, last...).Err()) }
	}
}

// followSelf makes n a replica of itself, which keeps its data, never synchronizes
// and contacts no other server.
func followSelf(s *scenario, n *nodes.Node) func() {
	s.Helper()
	host, port, err := net.SplitHostPort(n.Peer())
	s.must(err)
	return commands([]any{"REPLICAOF", host, port}, []any{"REPLICAOF", "NO", "ONE"})(s, n)
}

// changePassword sets a password that the clients do not have. It also
// disconnects them, because existing connections stay authenticated.
func changePassword(s *scenario, n *nodes.Node) func() {
	s.Helper()
	end := commands([]any{"CONFIG", "SET", "requirepass", "another"}, []any{"CONFIG", "SET", "requirepass", ""})(s, n)
	s.must(n.Admin.Do(s.ctx, "CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes").Err())
	return end
}

// endlessScript runs an infinite Lua loop so that the node replies with BUSY.
func endlessScript(s *scenario, n *nodes.Node) func() {
	s.Helper()
	s.must(n.Admin.ConfigSet(s.ctx, "busy-reply-threshold", "50").Err())
	c := redis.NewClient(&redis.Options{Addr: n.Addr(), MaxRetries: -1, ReadTimeout: -1, PipelinePoolSize: -1})
	done := make(chan error)
	go func() { done <- c.Eval(s.ctx, "while true do end", nil).Err() }()
	return func() {
		poll.Until(s.T, "the script is killed", func() bool { return n.Admin.ScriptKill(s.ctx).Err() == nil })
		if err := <-done; err == nil || !strings.Contains(err.Error(), "killed") {
			s.Errorf("EVAL returned %v, want an error from SCRIPT KILL", err)
		}
		s.must(c.Close())
	}
}

// refused returns a scenario in which two nodes reject commands with r's error.
func refused(r refusal) func(*scenario) {
	return func(s *scenario) {
		s.start(4, 2, nil)
		s.progress(20)
		s.refuse(r, s.nodes[:2], func() {
			s.runFor(ttl / 2)
			s.progress(50)
		})
		s.progress(20)
		s.end()
	}
}

// refuse injects r into the nodes, calls during and heals the nodes. It
// verifies that each node rejected at least one command.
func (s *scenario) refuse(r refusal, which []*nodes.Node, during func()) {
	s.Helper()
	var ends []func()
	for _, n := range which {
		ends = append(ends, r.begin(s, n))
	}
	during()
	for i, n := range which {
		ends[i]()
		var count int
		poll.Until(s.T, n.Addr()+" has rejected a command with "+r.code, func() bool {
			var err error
			count, err = n.Refused(s.ctx, r.code)
			return err == nil && count > 0
		})
		s.noteFault("%d %s errors", count, r.code)
	}
}
