package stored

import (
	"strconv"
	"strings"
)

// A Shard is one of three hash slots of a Redis Cluster that each serve as a node. A key
// is stored there with the shard's hash tag after the key prefix. The zero Shard stands
// for any other node, and changes no name.
type Shard struct {
	Tag  string
	Slot int
}

// Shards lists the three shards.
//
// Their slots have different masters in every even split among three or more. When
// masters are added, redis-cli --cluster rebalance takes the lowest slots of each old
// one, so these are near the ends of common ranges: 1/5, 2/3 and all of the slots.
var Shards = [...]Shard{{"{ql1-bhvm}", 3272}, {"{ql2-gmrs}", 10918}, {"{ql3-bgzd}", 16381}}

// IsShard reports whether s is one of [Shards].
func (s Shard) IsShard() bool { return s.Tag != "" }

// Suffix returns what follows the cluster's name in the name of the node.
func (s Shard) Suffix() string {
	if !s.IsShard() {
		return ""
	}
	return "/slot-" + strconv.Itoa(s.Slot)
}

// CanPrecedeTag reports whether a hash tag that follows prefix selects the slot.
func CanPrecedeTag(prefix string) bool { return !strings.Contains(prefix, "{") }

// AddTag returns the name under which s stores name, which must start with prefix or be
// empty. An empty name stays empty.
func (s Shard) AddTag(prefix, name string) string {
	if !s.IsShard() || name == "" {
		return name
	}
	return prefix + s.Tag + name[len(prefix):]
}

// RemoveTag reverses AddTag for any prefix. If stored does not belong to s, it returns
// stored and false.
func (s Shard) RemoveTag(stored string) (name string, ok bool) {
	prefix, rest, found := strings.Cut(stored, s.Tag)
	if !found || !CanPrecedeTag(prefix) {
		return stored, false
	}
	return prefix + rest, true
}

// RemoveAnyTag is like [Shard.RemoveTag] for whichever shard stored belongs to.
func RemoveAnyTag(stored string) (name string, ok bool) {
	for _, s := range Shards {
		if name, ok := s.RemoveTag(stored); ok {
			return name, true
		}
	}
	return stored, false
}

// ShardCounter is like [Counter] for a name that is yet to get a shard's tag. That tag
// selects the slot, so all keys with braces are treated as if they had a hash tag.
func ShardCounter(key string) string {
	if hasBraces(key) {
		return key + counters.tagged
	}
	return Counter(key)
}

// ShardCounterOwner is like [CounterOwner], but also reverses [ShardCounter]. One Locker may
// have both shards and other nodes.
func ShardCounterOwner(name string) string {
	if key, ok := strings.CutSuffix(name, counters.tagged); ok && hasBraces(key) {
		return key
	}
	return CounterOwner(name)
}

// ShardQueueOwner is like [QueueOwner] for a name that is yet to get a shard's tag. A
// queue is named after the stored key, which always has a hash tag.
func ShardQueueOwner(name string) string {
	if key, ok := strings.CutSuffix(name, queues.tagged); ok {
		return key
	}
	return QueueOwner(name)
}
