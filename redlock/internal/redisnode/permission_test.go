package redisnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// The documented list of required commands is sufficient and minimal.
func TestRequiredACLIsMinimal(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	checkMinimalACL(t, batchtest.ACLRequired, func(t *testing.T, commands []string) []error { return errorsWithACL(t, s, commands) })
}

// Fencing tokens require two commands in addition to all the usual ones.
func TestFencedACLIsMinimal(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	checkMinimalACL(t, slices.Concat(batchtest.ACLRequired, batchtest.ACLFenced), func(t *testing.T, commands []string) []error {
		return append(errorsWithACL(t, s, commands), fencedErrorsWithACL(t, s, commands)...)
	})
}

// checkMinimalACL checks that commands are sufficient, with or without the
// optional commands, and that omitting any of them causes a permission error.
func checkMinimalACL(t *testing.T, commands []string, run func(t *testing.T, commands []string) []error) {
	t.Helper()
	all := slices.Concat(commands, batchtest.ACLOptional)
	if errs := run(t, all); errs != nil {
		t.Errorf("with required and optional commands: got %v, want no errors", errs)
	}
	if errs := run(t, append(slices.Clone(commands), batchtest.ACLPing)); errs != nil {
		t.Errorf("without optional commands: got %v, want no errors", errs)
	}
	for _, command := range commands {
		without := slices.DeleteFunc(slices.Clone(all), func(c string) bool { return c == command })
		errs := run(t, without)
		name := strings.TrimPrefix(command, "+")
		if !slices.ContainsFunc(errs, isACLError) {
			t.Errorf("without %s: got %v, want a permission error", name, errs)
		}
	}
	for _, command := range batchtest.ACLOptional {
		without := append(slices.DeleteFunc(slices.Clone(all), func(c string) bool { return c == command }), batchtest.ACLPing)
		if errs := run(t, without); errs != nil {
			t.Errorf("without %s: %v", command, errs)
		}
	}
	if errs := run(t, commands); errs != nil {
		t.Errorf("without INFO and PING: got %v, want no errors", errs)
	}
}

// The DB and ClientName options each require one more command. If it is denied,
// Connect returns a permission error.
func TestNodeOptionsRequireExtraACLCommands(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	for command, set := range map[string]func(o *redis.Options){
		"+select":         func(o *redis.Options) { o.DB = 3 },
		"+client|setname": func(o *redis.Options) { o.ClientName = "me" },
	} {
		for _, others := range [][]string{append(slices.Clone(batchtest.ACLRequired), batchtest.ACLPing), slices.Concat(batchtest.ACLRequired, batchtest.ACLOptional)} {
			s.options = redis.Options{Addr: s.Addr(), DialTimeout: hangTimeout}
			set(&s.options)
			if errs := errorsWithACL(t, s, others); len(errs) != 1 || !isACLError(errs[0]) {
				t.Errorf("without %s: got %v, want one permission error from Connect", command, errs)
			}
			if errs := errorsWithACL(t, s, append(slices.Clone(others), command)); errs != nil {
				t.Errorf("with %s: got %v, want no errors", command, errs)
			}
		}
	}
}

// isACLError reports whether err is a permission error. The message depends on the
// Redis version and on whether a script ran the command.
func isACLError(err error) bool {
	return slices.ContainsFunc([]string{"NOPERM", "ACL failure in script", "can't run this command"}, func(words string) bool {
		return strings.Contains(err.Error(), words)
	})
}

// errorsWithACL exercises a connection as a user restricted to commands, and returns
// the errors. It does not use fencing tokens.
func errorsWithACL(t *testing.T, s *realServer, commands []string) (errs []error) {
	t.Helper()
	s.useACLUser(t, commands...)
	ctx, cancel := context.WithTimeout(context.Background(), hangTimeout)
	defer cancel()
	old, err := s.node().Connect(ctx, hangTimeout)
	if err != nil {
		return []error{err}
	}
	defer old.Close()
	c, err := s.node().Connect(ctx, hangTimeout)
	if err != nil {
		return []error{err}
	}
	defer c.Close()
	may := func(command string) bool { return slices.Contains(commands, command) }
	if p := c.Peer(); (p.ID != 0) != may("+client|id") || (p.RunID != "") != may("+info") {
		t.Errorf("with %v the peer is %+v", commands, p)
	}
	if old.Peer().ID != 0 {
		if err := c.Kill(ctx, old.Peer().ID); (err == nil) != may("+client|kill") || err != nil && !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("with %v: kill: %v", commands, err)
		}
	}
	s.do(t, "flushall")
	for range 2 {
		s.do(t, "script", "flush")
		for _, batch := range [][]*node.Op{
			nil,
			batchtest.Of(batchtest.Acquire("a", "t", time.Minute), batchtest.Acquire("b", "t", time.Minute)),
			batchtest.Of(batchtest.Extend("a", "t", time.Hour), batchtest.Extend("b", "t", time.Hour), batchtest.Inspect("a")),
			batchtest.Of(batchtest.Extend("a", "t", time.Hour), batchtest.Release("a", "t"), batchtest.Release("b", "t")),
		} {
			if err := c.Send(ctx, batch); err != nil {
				errs = append(errs, fmt.Errorf("batch: %w", err))
			}
			for _, op := range batch {
				if op.Reply.Vote != quorum.Granted {
					errs = append(errs, fmt.Errorf("%v: %v: %w", op.Kind, op.Reply.Vote, op.Reply.Err))
				}
			}
		}
	}
	return errs
}

// fencedErrorsWithACL runs the fenced operations as a user restricted to commands,
// and returns the errors.
func fencedErrorsWithACL(t *testing.T, s *realServer, commands []string) (errs []error) {
	t.Helper()
	s.useACLUser(t, commands...)
	s.do(t, "flushall")
	s.do(t, "script", "flush")
	c, err := s.node().Connect(context.Background(), hangTimeout)
	if err != nil {
		return []error{err}
	}
	defer c.Close()
	now := batchtest.FenceNow()
	for _, op := range []node.Op{
		batchtest.Fenced(batchtest.Acquire("f", "t", time.Minute), now), batchtest.Stamp("f", "t", now+1), batchtest.Fenced(batchtest.Extend("f", "t", time.Hour), 0), batchtest.Release("f", "t"),
		batchtest.Fenced(batchtest.Acquire("f", "t", time.Minute), now),
	} {
		if got := batchtest.Send(t, c, op)[0].Reply; got.Vote != quorum.Granted {
			errs = append(errs, fmt.Errorf("fenced %v: %v: %w", op.Kind, got.Vote, got.Err))
		}
	}
	return errs
}
