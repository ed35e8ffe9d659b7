package redlock

import (
	"sync"

	"golang.org/x/sync/errgroup"
)

// A pool starts functions in order on at most limit goroutines, which exit when idle. Unlike with
// errgroup.SetLimit, submitting never blocks, so the watchdog and the lanes can use it.
type pool struct {
	group *errgroup.Group // owns the goroutines
	limit int             // the maximum number of workers

	mu      sync.Mutex // guards the fields below
	queue   []func()   // functions that wait for a worker
	workers int        // running goroutines
}

// submit runs f on a new worker, or queues it if the pool is at its limit. It does not wait.
func (p *pool) submit(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.workers == p.limit {
		p.queue = append(p.queue, f)
		return
	}
	p.workers++
	p.group.Go(func() error {
		for ; f != nil; f = p.next() {
			f()
		}
		return nil
	})
}

// next returns a worker's next function, or nil if the worker must exit.
func (p *pool) next() (f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) == 0 {
		p.queue = nil
		p.workers--
		return nil
	}
	f, p.queue = p.queue[0], p.queue[1:]
	return f
}

// hasBacklog reports whether functions are waiting for a worker.
func (p *pool) hasBacklog() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.queue) > 0
}
