package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

// start runs the service with a temporary database. The result sends an order and returns the
// response's status and body.
func start(t *testing.T) func(user, key, product string) string {
	pgproc.Require(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var service sync.WaitGroup
	t.Cleanup(service.Wait)
	service.Go(func() {
		defer listener.Close()
		if err := serve(t.Context(), listener, ""); err != nil {
			t.Error(err)
		}
	})
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	return func(user, key, product string) string {
		r, err := http.NewRequest("POST", "http://"+listener.Addr().String()+"/orders", strings.NewReader("product="+product))
		if err != nil {
			return err.Error()
		}
		r.Header = http.Header{"X-User": {user}, "Idempotency-Key": {key}, "Content-Type": {"application/x-www-form-urlencoded"}}
		response, err := client.Do(r)
		if err != nil {
			return err.Error()
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if err != nil {
			return err.Error()
		}
		return fmt.Sprintf("%d %s", response.StatusCode, body)
	}
}

func TestCheckoutSellsEachBookOnce(t *testing.T) {
	order := start(t)
	var duplicates sync.WaitGroup
	for range 20 {
		duplicates.Go(func() {
			if got := order("u1", "a", "42"); got != "201 order 1\n" {
				t.Errorf("a duplicate got %q", got)
			}
		})
	}
	duplicates.Wait()
	for _, c := range []struct{ user, key, product, want string }{
		{"u1", "a", "42", "201 order 1\n"},
		{"u1", "a", "43", "422 "},
		{"u2", "a", "42", "201 order 2\n"},
		{"", "b", "42", "403 "},
		{"u1", "b", "book", "400 "},
		{"u1", "c", "42", "201 order 3\n"},
		{"u1", "d", "42", "409 sold out\n"},
		{"u1", "c", "42", "201 order 3\n"},
	} {
		if got := order(c.user, c.key, c.product); !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
