package redisstore

import (
	"math"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// checksPerSecond is how many new keys must pass the check for eviction before the others of that
// second skip it. One would not do, because a client may spread its keys over several masters.
// One evicting master among dozens can still go unnoticed for a few seconds.
const checksPerSecond = 32

// evictionChecks decides which claims check for eviction, because INFO takes longer than a claim.
type evictionChecks struct {
	mu     sync.Mutex    // guards the fields below
	begun  clock.Instant // start of the current period
	period time.Duration // its length; zero before the first claim
	wanted int           // checks that have yet to pass in it
}

// isDue reports whether the next claim must check.
func (c *evictionChecks) isDue() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := clock.System{}.Now()
	if c.period == 0 || now.Upper(c.begun) >= c.period {
		c.begun, c.period, c.wanted = now, time.Second, checksPerSecond
	}
	return c.wanted > 0
}

// pass counts a check that found no eviction.
func (c *evictionChecks) pass() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wanted--
}

// fail makes every claim check for a minute, so that other masters cannot vouch for one that evicts.
func (c *evictionChecks) fail() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.begun, c.period, c.wanted = clock.System{}.Now(), time.Minute, math.MaxInt
}
