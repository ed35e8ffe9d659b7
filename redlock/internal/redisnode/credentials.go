package redisnode

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"

	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
)

// credentialUpdates are credentials that change while a connection lasts. go-redis logs in anew
// when its pool has the connection back, and it never has: so the lock does it, ahead
// of what it sends next.
type credentialUpdates struct {
	mu   sync.Mutex
	next auth.Credentials // that the node has not been told; nil if it knows the last

	unsubscribe auth.UnsubscribeFunc
}

// OnNext implements [auth.CredentialsListener].
func (t *credentialUpdates) OnNext(c auth.Credentials) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.next = c
}

// OnError implements [auth.CredentialsListener]. While the node lets the connection live
// nothing is wrong; the next one is told why there are no credentials.
func (t *credentialUpdates) OnError(error) {}

// take returns the credentials that the node is to be told now, or nil.
func (t *credentialUpdates) take() auth.Credentials {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.next
	t.next = nil
	return c
}

func (t *credentialUpdates) close() {
	if t.unsubscribe != nil {
		t.unsubscribe()
	}
}

// appendLogin appends the command that logs in to a request.
func appendLogin(b []byte, c auth.Credentials) []byte {
	user, password := c.BasicAuth()
	if user == "" {
		return appendBulkString(appendBulkString(appendArrayHeader(b, 2), "auth"), password)
	}
	return appendBulkString(appendBulkString(appendBulkString(appendArrayHeader(b, 3), "auth"), user), password)
}

// readAuthReply reads the answer to that. A connection whose user may have gone ends.
func (r *respReader) readAuthReply() error {
	v, err := r.readReply()
	switch {
	case err != nil:
		return err
	case v.kind == valueError:
		return fmt.Errorf("it refuses the new credentials: %w", rediserr.Error(v.text))
	}
	return r.skipElements(v)
}

// subscribeCredentials is o with the credentials that its provider has now, which t then follows.
func subscribeCredentials(ctx context.Context, o redis.Options, t *credentialUpdates) (_ redis.Options, err error) {
	p := o.StreamingCredentialsProvider
	if p == nil {
		return o, nil
	}
	o.StreamingCredentialsProvider, o.CredentialsProvider, o.CredentialsProviderContext = nil, nil, nil
	var now auth.Credentials
	if c, ok := p.(interface {
		SubscribeWithContext(context.Context, auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error)
	}); ok {
		now, t.unsubscribe, err = c.SubscribeWithContext(ctx, t)
	} else {
		now, t.unsubscribe, err = p.Subscribe(t)
	}
	if err == nil && now == nil {
		err = errors.New("it has none")
	}
	if err != nil {
		return o, fmt.Errorf("redis.Options.StreamingCredentialsProvider: %w", err)
	}
	o.Username, o.Password = now.BasicAuth()
	return o, nil
}
