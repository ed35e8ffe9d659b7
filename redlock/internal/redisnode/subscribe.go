package redisnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
)

// subscriberPing is how long a subscribed connection may be silent before it is tested.
const subscriberPing = 5 * time.Second

// Subscribe subscribes c to the Pub/Sub channel. It first tests PUBLISH, because waiters must not
// rely on notifications that other clients with the same rights cannot send.
func (c *redisConn) Subscribe(ctx context.Context, channel string) error {
	// For a shard, connect only to its master. Any member accepts a subscription, but a master counts
	// only its own subscribers.
	if err := c.checkServesShard(ctx); err != nil {
		return err
	}
	channel = c.keys.tagChannel(channel)
	c.channel = channel
	err := c.roundTrip(func(b []byte) []byte {
		return c.appendSubscribe(appendCommand(b, "publish", channel, ""))
	}, func() error {
		_, published := c.socket.values.readMessage()
		if published != nil && !rediserr.Is(published) {
			return published
		}
		_, subscribed := c.socket.values.readMessage()
		return cmp.Or(published, subscribed)
	})
	blockedByCodis := redis.HasErrorPrefix(err, "handle request, command ")
	if rediserr.RejectsCommand(err) || rediserr.Of(err) == rediserr.Key || blockedByCodis {
		return fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	return err
}

// appendSubscribe appends a SUBSCRIBE command for c.channel to b.
func (c *redisConn) appendSubscribe(b []byte) []byte {
	return appendCommand(b, "subscribe", c.channel)
}

// errNewCredentials ends a subscription, because a subscribed connection cannot authenticate again.
var errNewCredentials = errors.New("credentials have changed")

// Receive waits for a message on c's channel, and returns its payload. It tests a silent connection
// by subscribing again, which needs no further permission.
func (c *redisConn) Receive() (string, error) {
	for {
		if c.credentials.take() != nil {
			return "", errNewCredentials
		}
		c.socket.SetReadDeadline(time.Now().Add(subscriberPing))
		_, err := c.socket.values.Peek(1)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			c.socket.SetWriteDeadline(time.Now().Add(c.limit))
			_, err = c.socket.Conn.Write(c.appendSubscribe(nil))
		}
		if err != nil {
			return "", err
		}
		c.socket.SetReadDeadline(time.Now().Add(c.limit))
		if id, err := c.socket.values.readMessage(); id != "" || err != nil {
			id, _ = c.keys.RemoveTag(id)
			return id, err
		}
	}
}

// readMessage reads one reply or push message. It returns the payload of a published
// message, and "" for any other value except an error.
func (r *respReader) readMessage() (payload string, err error) {
	v, err := r.readValue()
	switch {
	case err != nil:
		return "", err
	case v.kind == valueError:
		return "", rediserr.Error(v.text)
	case v.kind != valueList && v.kind != valuePush:
		return "", nil
	}
	var isMessage bool
	for i := range v.n {
		field, err := r.readReply()
		if err != nil {
			return "", err
		}
		if i == 0 {
			isMessage = string(field.text) == "message"
		} else if i == 2 && isMessage {
			payload = string(field.text)
		}
		if err := r.skipElements(field); err != nil {
			return "", err
		}
	}
	return payload, nil
}
