package scene

import (
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// The keys and names in the fixtures that format 3 adds.
const (
	// Prefix is the Config.KeyPrefix of those fixtures.
	Prefix = "shop:"

	// Read is the key of a lock that two readers hold. In the queue fixture, one reader
	// holds it and a writer waits.
	Read = "catalog"

	// Queued is the key of a lock with one waiter. It is held in the queue fixture, and
	// reserved for the waiter in the reservation fixture.
	Queued = "printer"

	// Waiter is the Config.Name of the recorded waiters.
	Waiter = "shop/waiter 1"

	// Semaphore is the key of a semaphore with [Slots] slots, of which one is free.
	Semaphore = "exports"

	// Slots is the size of [Semaphore].
	Slots = 3

	// Job is the key of a job that has finished, but whose hold remains.
	Job = "report"
)

// The keys and times in the fixtures that format 4 adds.
const (
	// Daily is the key of a job that has started and succeeded, with a hold of [Day].
	Daily = "backup"

	// Day is the hold of [Daily].
	Day = 24 * time.Hour

	// JobTime is the least duration of the run of [Daily], since format 9.
	JobTime = 5 * time.Second
)

// BracedKeys has a key for each way of naming a counter and a queue. Each has a fence
// counter, a reader and a waiting writer.
var BracedKeys = []string{"plain", "{tag}x", "a}b", "a{b", "{}x"}

// ShardURL returns the URL of the three shards of the Cluster that has a member at addr.
func ShardURL(addr string) string { return "redis+cluster://" + addr + "?shards=3" }

// PlainURL returns the URL of the server at addr.
func PlainURL(addr string) string { return "redis://" + addr }

// ClusterURLs lists the kinds of fixture that come from a Cluster of one member, and how clients reach it.
var ClusterURLs = map[string]func(addr string) string{"shards": ShardURL, "claim": PlainURL}

// Settings under which a busy machine does not look like an outage.
const (
	TTL         = 30 * time.Second
	NodeTimeout = TTL / 4
)

// LockConfig returns the configuration of the application's Lockers, since format 3.
func LockConfig(name string) redlock.Config {
	return redlock.Config{Name: name, KeyPrefix: Prefix, Fair: true, DurableNodes: true, TTL: TTL, NodeTimeout: NodeTimeout}
}
