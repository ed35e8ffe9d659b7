package batchtest

import (
	"sync"

	"github.com/redis/go-redis/v9/auth"
)

// An Issuer is an auth.StreamingCredentialsProvider whose credentials a test can rotate.
type Issuer struct {
	Current auth.Credentials // what Subscribe returns; after the first use, change it only with Issue
	Err     error            // if not nil, Subscribe returns it

	mu        sync.Mutex                        // guards Current and listeners
	listeners map[auth.CredentialsListener]bool // the current subscriptions
}

// Subscribe registers l for the credentials of later calls of Issue. It returns the current ones and
// a function that unsubscribes, or i.Err if that is set.
func (i *Issuer) Subscribe(l auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.Err != nil {
		return nil, nil, i.Err
	}
	if i.listeners == nil {
		i.listeners = make(map[auth.CredentialsListener]bool)
	}
	i.listeners[l] = true
	return i.Current, func() error {
		i.mu.Lock()
		defer i.mu.Unlock()
		delete(i.listeners, l)
		return nil
	}, nil
}

// Issue replaces the credentials and notifies the listeners.
func (i *Issuer) Issue(user, password string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.Current = auth.NewBasicCredentials(user, password)
	for l := range i.listeners {
		l.OnNext(i.Current)
	}
}

// Listeners returns the number of current subscriptions.
func (i *Issuer) Listeners() int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return len(i.listeners)
}
