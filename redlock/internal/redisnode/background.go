package redisnode

import (
	"context"
	"sync"
)

// A background runs the watches of one connection. Its zero value has none.
type background struct {
	watches []func(context.Context)
	once    sync.Once
	running sync.WaitGroup
	ctx     context.Context    // set by start, and done after stop
	cancel  context.CancelFunc // set by once
}

// add registers a watch, which must return when its context is done. It must precede start.
func (b *background) add(watch func(context.Context)) { b.watches = append(b.watches, watch) }

// start starts the watches, unless start or stop has been called. Only a lane's calls
// lead here, so the connections of Init, Audit and subscriptions watch nothing.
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
