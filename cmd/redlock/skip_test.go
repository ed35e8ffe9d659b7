//go:build unix

package main

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestExecReportsSkipOnlyIfKeyNeverExpires(t *testing.T) {
	const (
		tick   = "-at-least 5m -E 0"
		value  = "set KEY data"
		lock   = "set KEY 0b6a2b5e-58a1-4a0c-9d0c-6f3b3b1a2c4d ex 3600"
		hash   = "hset KEY owner 1"
		expire = "; expire KEY 3600"
	)
	h := newHost(t, "p:")
	for i, test := range []struct {
		flags  string
		stored [3]string // commands, by server
		warns  bool
	}{
		{tick, [3]string{value, value, value}, true},
		{tick, [3]string{value, "set KEY other", lock}, true},
		{tick, [3]string{hash, hash, lock}, true},
		{tick, [3]string{hash, hash + expire, hash}, true},
		{tick, [3]string{hash, value, lock}, true},
		{"-every 24h -wait 0 -E 0", [3]string{value, value, value}, true},
		{"-E 0", [3]string{value, value, value}, true},

		{tick, [3]string{lock, lock, lock}, false},
		{tick, [3]string{value, lock, lock}, false},
		{tick, [3]string{value + expire, value + expire, value}, false},
		{tick, [3]string{hash + expire, hash + expire, hash}, false},
		{"-slots 1 -E 0", [3]string{value + "; set KEY:slot:0 x ex 3600", value + "; set KEY:slot:0 x ex 3600", value}, false},
	} {
		key := fmt.Sprint("k", i)
		for server, commands := range test.stored {
			h.store(server, strings.ReplaceAll(commands, "KEY", "p:"+key))
		}
		var want string
		if test.warns {
			want = `key "p:` + key + `" holds a value without expiry`
		}
		h.check("redlock exec -prefix p: "+test.flags+" "+key+" -- false", 0, want)
	}
}

// store runs commands, which are separated by semicolons, on a server.
func (h *host) store(server int, commands string) {
	h.Helper()
	for command := range strings.SplitSeq(commands, ";") {
		var args []any
		for word := range strings.FieldsSeq(command) {
			args = append(args, word)
		}
		h.must(h.client(server).Do(h.Context(), args...).Err())
	}
}

func TestExecKeepsStatusOfSkipWhenKeyNeverExpires(t *testing.T) {
	h := newHost(t)
	const tick = "redlock exec -at-least 1h k -- true"
	h.check(tick, 0, "")
	for server := range h.servers {
		h.store(server, "set k data")
	}
	h.check(tick, exitHeld, "without expiry")
}

// isInspection reports whether r reads the TTL of the key k, and not of the marker.
func isInspection(r redisproc.Request) bool { return r.Name() == "pttl" && r.Words[1] == "k" }

func TestExecSkipsSilentlyIfInspectionFails(t *testing.T) {
	h := newHost(t)
	proxies, nodes := h.startProxies()
	var dropped atomic.Bool
	for server, p := range proxies {
		h.store(server, "set k data")
		p.Intercept(func(r redisproc.Request) redisproc.Verdict {
			if !isInspection(r) {
				return redisproc.Forward
			}
			dropped.Store(true)
			return redisproc.DropRequest
		})
	}
	h.check("redlock exec -E 0 -nodes '"+nodes+"' k -- false", 0, "")
	if !dropped.Load() {
		t.Error("the key was not inspected")
	}
}

// A hung node would delay the skip again.
func TestExecReadsExpiryOnlyFromNodesThatAnswered(t *testing.T) {
	h := newHost(t)
	proxies, nodes := h.startProxies()
	for server := range proxies {
		h.store(server, "hset k owner 1")
	}
	var reads atomic.Int64
	proxies[2].Intercept(func(r redisproc.Request) redisproc.Verdict {
		if r.Name() == "getrange" {
			reads.Add(1)
		}
		if r.Name() == "get" {
			return redisproc.DropRequest
		}
		return redisproc.Forward
	})
	h.check("redlock exec -E 0 -nodes '"+nodes+"' k -- false", 0, "without expiry")
	if reads.Load() > 0 {
		t.Error("the node that failed the inspection was asked again")
	}
}

func TestSignalDuringInspectionKeepsStatusOfSkip(t *testing.T) {
	h := newHost(t)
	proxies, nodes := h.startProxies()
	inspecting, signaled := make(chan struct{}), make(chan struct{})
	begin := sync.OnceFunc(func() { close(inspecting) })
	for server, p := range proxies {
		h.store(server, "set k data ex 3600")
		p.Intercept(func(r redisproc.Request) redisproc.Verdict {
			if isInspection(r) {
				begin()
				<-signaled
			}
			return redisproc.Forward
		})
	}
	s := h.start("exec redlock exec -E 0 -nodes '" + nodes + "' k -- false")
	select {
	case <-inspecting:
	case <-time.After(hang):
		t.Error("the key was not inspected")
	}
	s.Process.Signal(syscall.SIGTERM) // it may have given up on the inspection, and exited
	close(signaled)
	s.check(0, "")
}
