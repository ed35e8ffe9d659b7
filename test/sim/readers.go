package sim

import (
	"iter"

	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	backend "github.com/quorumlock/quorumlock/redlock/node"
)

// An entry is one token in a lock key. A key has one entry for a writer, one for
// each reader, or none if it is reserved.
type entry struct {
	name   string
	token  redlock.Token
	until  int64 // last Unix millisecond of the entry, on the node's clock
	counts bool  // it was last set or extended outside quarantine
}

// locks iterates over the entries of all lock keys, including expired ones.
func (d data) locks() iter.Seq[entry] {
	return func(yield func(entry) bool) {
		for name := range d.counts {
			if v, there := d.Keys[name]; there && !d.eachEntry(name, v, yield) {
				return
			}
		}
	}
}

// eachEntry calls yield for the entries in v, the value of the named key, and
// reports whether every call returned true.
func (d data) eachEntry(name string, v nodetest.Value, yield func(entry) bool) bool {
	// Decoding at the Unix epoch keeps the readers that have expired.
	readers, shared := stored.ParseRoster(stored.ReadersHeader, v.Text, v.Until)
	if token := redlock.Token(v.Text); !shared && token != backend.Reserved {
		return yield(entry{name, token, v.Until, d.counts[name]})
	}
	for _, r := range readers.Entries {
		token := redlock.Token(r.Text)
		if !yield(entry{name, token, r.Deadline - readers.Now, d.readerCounts[token]}) {
			return false
		}
	}
	return true
}

// entry returns token's entry in the named key, even if it has expired.
func (d data) entry(name string, token redlock.Token) (found entry, there bool) {
	if v, exists := d.Keys[name]; exists {
		d.eachEntry(name, v, func(e entry) bool {
			there = e.token == token
			if there {
				found = e
			}
			return !there
		})
	}
	return found, there
}
