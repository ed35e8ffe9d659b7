// Package batchtest helps tests build a batch of operations, send it to one node and format the
// replies (this file). It also holds the fixtures that the tests of packages redlock and redisnode
// share: fake servers in memory (fake.go), and admin clients that inspect and configure real ones
// (admin.go). It starts no goroutines of its own, and only an [Issuer] has a mutex.
package batchtest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// Connect returns a connection to n whose reply timeout is limit, and which is closed when the test
// ends. It fails the test on error.
func Connect(t testing.TB, n node.Node, limit time.Duration) node.Conn {
	t.Helper()
	c, err := n.Connect(context.Background(), limit)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// Limit is a reply timeout for tests that do not depend on its value.
const Limit = 5 * time.Second

// Of returns a batch that consists of ops.
func Of(ops ...node.Op) []*node.Op {
	batch := make([]*node.Op, len(ops))
	for i := range ops {
		batch[i] = &ops[i]
	}
	return batch
}

// Send sends ops as one batch and returns them with their replies. It fails
// the test if the connection fails.
func Send(t testing.TB, c node.Conn, ops ...node.Op) []*node.Op {
	t.Helper()
	batch := Of(ops...)
	if err := c.Send(context.Background(), batch); err != nil {
		t.Fatal(err)
	}
	return batch
}

// Acquire returns an operation that acquires key without fencing.
func Acquire(key string, token node.Token, ttl time.Duration) node.Op {
	return node.Op{Kind: node.OpAcquire, Key: key, Token: token, TTL: ttl}
}

// Extend returns an operation that extends key to ttl.
func Extend(key string, token node.Token, ttl time.Duration) node.Op {
	return node.Op{Kind: node.OpExtend, Key: key, Token: token, TTL: ttl}
}

// Inspect returns an operation that reads the value and TTL of key.
func Inspect(key string) node.Op { return node.Op{Kind: node.OpInspect, Key: key} }

// Release returns an operation that deletes key if it holds token.
func Release(key string, token node.Token) node.Op {
	return node.Op{Kind: node.OpRelease, Key: key, Token: token}
}

// FormatReplies formats a batch's replies, separated by spaces. Each is a vote followed by any error
// or holder in parentheses, as in "granted denied(other)".
func FormatReplies(batch []*node.Op) string {
	var words []string
	for _, op := range batch {
		switch r := op.Reply; {
		case r.Err != nil:
			words = append(words, fmt.Sprintf("%v(%v)", r.Vote, r.Err))
		case r.Holder != "":
			words = append(words, fmt.Sprintf("%v(%s)", r.Vote, string(r.Holder)))
		default:
			words = append(words, r.Vote.String())
		}
	}
	return strings.Join(words, " ")
}
