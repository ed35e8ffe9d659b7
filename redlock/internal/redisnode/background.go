package redisnode

import (
	"context"
	"sync"
)

// A background runs the watches of one connection. Its zero value has none.
type background struct {
	watches []func(context.Context) // each runs in its own goroutine after start
	once    sync.Once               // starts the watches at most once, and never after stop
	running sync.WaitGroup          // counts the running watches
	ctx     context.Context         // the watches' context; set by start, and done after stop
	cancel  context.CancelFunc      // stops the watches; set within once
}

// add registers a watch, which must return when its context is done. It must precede start.
func (b *background) add(watch func(context.Context)) { b.watches = append(b.watches, watch) }

// start starts the watches, unless start or stop has been called. Only lanes use its callers, send
// and Idle, so the connections of Init, Audit and subscriptions run no watches.
func (b *background) start() {
	b.once.Do(func() {
		b.ctx, b.cancel = context.WithCancel(context.Background())
		for _, watch := range b.watches {
			b.running.Go(func() { watch(b.ctx) })
		}
	})
}

// stop ends the watches and waits for them.
func (b *background) stop() {
	b.once.Do(func() { b.cancel = func() {} })
	b.cancel()
	b.running.Wait()
}
