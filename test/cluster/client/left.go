package client

import (
	"os"
	"runtime"
	"strings"
	"sync/atomic"
)

func goroutines() int { return runtime.NumGoroutine() }

// sockets returns the number of sockets that this process has open, or zero if
// /proc is unavailable.
func sockets() (open int) {
	const dir = "/proc/self/fd/"
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if to, err := os.Readlink(dir + e.Name()); err == nil && strings.HasPrefix(to, "socket:") {
			open++
		}
	}
	return open
}

type counter struct{ n atomic.Int64 }

func (c *counter) add()       { c.n.Add(1) }
func (c *counter) count() int { return int(c.n.Load()) }
