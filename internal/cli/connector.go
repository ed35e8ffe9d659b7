package cli

import (
	"context"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

// A Connector finds the servers of nodes for a command that does not go through a
// Locker, and explains failures to reach them. Nodes are identified by their URLs from
// a NodeSet. The zero value is ready for concurrent use.
type Connector struct {
	contacts sync.Map // node URL to *redisaddr.Contact
}

func (c *Connector) contact(nodeURL string) *redisaddr.Contact {
	contact, _ := c.contacts.LoadOrStore(nodeURL, new(redisaddr.Contact))
	return contact.(*redisaddr.Contact)
}

// Explain adds advice about TLS to err, an error from the server of a node that opts
// describes. It returns nil if err is nil.
func (c *Connector) Explain(err error, nodeURL string, opts *redis.Options) error {
	return c.contact(nodeURL).ExplainTLS(err, opts)
}

// onConnect returns a hook for redis.Options.OnConnect that calls record. go-redis runs
// it after the server's first reply.
func onConnect(record func()) func(context.Context, *redis.Conn) error {
	return func(context.Context, *redis.Conn) error {
		record()
		return nil
	}
}
