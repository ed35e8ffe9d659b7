// Package shop is copied into the latest release, where it serves TestMixedVersionsReplayEachOthersResponses.
package shop

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
)

// TestServe prints its URL, and serves until its standard input ends. It answers new requests
// with "then", and keeps its records on the server at SHOP_REDIS.
func TestServe(t *testing.T) {
	options, err := redis.ParseURL(os.Getenv("SHOP_REDIS"))
	if err != nil {
		t.Fatal(err)
	}
	store := redisstore.New(redis.NewClient(options), redisstore.Config{})
	guard, err := idempotency.New(store, idempotency.Config{Lease: time.Hour, ExecTimeout: time.Hour, StoreTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	protect, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{
		Principal: func(*http.Request) string { return "u1" }, KeylessWindow: time.Hour,
	})
	if err != nil {
		t.Fatal(err)
	}
	orders := protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		w.WriteHeader(http.StatusCreated)
		io.WriteString(w, "then")
	}))
	mux := http.NewServeMux()
	mux.Handle("/", orders)
	mux.Handle("/v2/", http.StripPrefix("/v2", orders))
	server := httptest.NewServer(mux)
	defer server.Close()
	fmt.Println(server.URL)
	io.Copy(io.Discard, os.Stdin)
}
