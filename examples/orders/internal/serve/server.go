package serve

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"
)

// serve runs the HTTP server and background jobs until ctx is canceled. It then
// waits up to 10 seconds in total for requests, jobs and finally drain. After
// 5 seconds, it cancels the contexts of the remaining requests.
func serve(ctx context.Context, listener net.Listener, handler http.Handler, drain func(context.Context) error, work ...func(context.Context)) error {
	server := &http.Server{Handler: handler, ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute}
	requests, cancelRequests := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancelRequests(http.ErrServerClosed)
	server.BaseContext = func(net.Listener) context.Context { return requests }
	worked := make(chan struct{})
	go func() { // serve waits for it
		var all sync.WaitGroup
		for _, job := range work {
			all.Go(func() { job(ctx) })
		}
		all.Wait()
		close(worked)
	}()
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	// A waiting duplicate could outlast the shutdown. An order that has started ignores this cancellation.
	// Without a cause, SubmitOnce would take it for a disconnect, and delay it.
	interrupt := time.AfterFunc(5*time.Second, func() { cancelRequests(http.ErrServerClosed) })
	defer interrupt.Stop()
	err := server.Shutdown(last)
	select {
	case <-worked:
		err = errors.Join(err, drain(last))
	case <-last.Done():
		err = errors.Join(err, last.Err())
	}
	return err
}
