// Burstserver serves SubmitOnce around Idempotent for tests that measure its
// memory use. It prints its address, and handles requests in bursts: none is
// fingerprinted until all have been read, and no handler returns until all have
// reached a handler or been rejected.
package main

import (
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
)

var (
	burst   = flag.Int("burst", 32, "number of requests in a burst")
	schemes = flag.Int("schemes", 1, "number of fingerprint schemes")
)

// A barrier releases its callers in groups of *burst.
type barrier struct {
	mu      sync.Mutex // guards waiting and open
	waiting int
	open    chan struct{}
}

// arrive returns a channel that is closed when the caller's group is complete.
func (b *barrier) arrive() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiting == 0 {
		b.open = make(chan struct{})
	}
	b.waiting = (b.waiting + 1) % *burst
	if b.waiting == 0 {
		close(b.open)
	}
	return b.open
}

// A gatedBody calls wait before it reports the end of the body.
type gatedBody struct {
	io.ReadCloser
	wait func()
}

func (b gatedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.wait()
	}
	return n, err
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	flag.Parse()
	user := func(r *http.Request) string { return r.Header.Get("User") }
	config := httpguard.IdempotentConfig{Principal: user}
	for i := range *schemes {
		config.Schemes = append(config.Schemes, must(fingerprint.New(fingerprint.Config{Version: fmt.Sprint("v", i+1)})))
	}
	// Long timeouts keep the responses independent of the machine's speed.
	guard := must(idempotency.New(memstore.New(nil), idempotency.Config{StoreTimeout: time.Minute, Lease: 10 * time.Minute, ExecTimeout: 10 * time.Minute}))
	idempotent := must(httpguard.Idempotent(guard, config))
	locker := must(redlock.New([]redlock.Node{nodetest.New("n1"), nodetest.New("n2"), nodetest.New("n3")}, redlock.Config{}))
	once := must(httpguard.SubmitOnce(httpguard.Quorum(locker), httpguard.SubmitConfig{Principal: user}))

	var read, handled barrier
	serve := func(w http.ResponseWriter, r *http.Request) {
		r.Body = gatedBody{r.Body, sync.OnceFunc(func() { <-read.arrive() })}
		wait := sync.OnceFunc(func() { <-handled.arrive() })
		defer wait()
		once(idempotent(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			wait()
			fmt.Fprint(w, must(io.Copy(io.Discard, r.Body)))
		}))).ServeHTTP(w, r)
	}
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	fmt.Println(listener.Addr())
	log.Fatal(http.Serve(listener, http.HandlerFunc(serve)))
}
