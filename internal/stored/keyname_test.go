package stored

import (
	"strings"
	"testing"
)

func TestNamesKeepStoredFormat(t *testing.T) {
	for _, test := range []struct{ got, want string }{
		{Marker, "quorumlock:marker"},
		{Flag, "quorumlock:waiting"},
		{ChannelPrefix, "quorumlock:"},
		{Counter("a"), "a:fence:{a}"},
		{Counter("{a}b"), "{a}b:fence"},
		{Queue("a"), "a:queue:{a}"},
		{Queue("{a}b"), "{a}b:queue:{}"},
		{Counter("a}b"), "a}b:fence:243317"},
		{Queue("a}b"), "a}b:queue:242117"},
		{ShardCounter("a"), "a:fence:{a}"},
		{ShardCounter("{a}b"), "{a}b:fence"},
		{ShardCounter("a}b"), "a}b:fence"},
		{strings.Join(QueuePatterns("a*"), " "), "a*:queue:{} a*:queue:{a*} a*:queue:[0-7][0-7][0-7][0-7][0-7][0-7]"},
	} {
		if test.got != test.want {
			t.Errorf("got %q, want %q", test.got, test.want)
		}
	}
}

func TestOwnerInvertsName(t *testing.T) {
	var check func(name string, parts int)
	check = func(name string, parts int) {
		for _, kind := range []struct{ name, owner func(string) string }{{Counter, CounterOwner}, {Queue, QueueOwner}} {
			want := ""
			for i := range len(name) {
				if kind.name(name[:i]) == name {
					want = name[:i]
				}
			}
			if got := kind.owner(name); got != want {
				t.Fatalf("owner of %q = %q, want %q", name, got, want)
			}
			if got := kind.owner(kind.name(name)); got != name {
				t.Fatalf("owner of %q = %q, want %q", kind.name(name), got, name)
			}
		}
		if parts > 0 {
			for _, part := range []string{"a", ":", "{", "}", ":fence", ":queue"} {
				check(name+part, parts-1)
			}
		}
	}
	check("", 6)
}

func TestOwnerDoesNotAllocate(t *testing.T) {
	for _, braces := range []string{"", "{a}", "}"} {
		key := braces + strings.Repeat("k", 100)
		counter, queue := Counter(key), Queue(key)
		if n := testing.AllocsPerRun(10, func() { _, _ = CounterOwner(counter), QueueOwner(queue) }); n != 0 {
			t.Errorf("%q: got %v allocations, want 0", key, n)
		}
	}
}

// Each name has exactly one owner and one kind. Therefore no two locks share it, and a Locker
// can refuse to lock it.
func FuzzCompanionNames(f *testing.F) {
	for _, key := range []string{"k", "{a}", "a}b", "a{b", "}{", "{}x", "{}{a}", "{", "\xff}\x00", "a}b:queue:000000", "a{b:queue:{}"} {
		f.Add(key)
		f.Add(Counter(key))
		f.Add(Queue(key))
	}
	f.Fuzz(func(t *testing.T, key string) {
		if key == "" {
			return
		}
		for _, kinds := range [][2]companion{{counters, queues}, {queues, counters}} {
			kind, other := kinds[0], kinds[1]
			name := kind.name(key)
			if !strings.HasPrefix(name, key) || Slot(name) != Slot(key) {
				t.Errorf("%q does not start with %q, or has another slot", name, key)
			}
			if kind.findOwner(name) != key || other.findOwner(name) != "" || RecordOwner(name) != "" {
				t.Errorf("%q does not belong only to %q", name, key)
			}
			if owner := kind.findOwner(key); owner != "" && kind.name(owner) != key {
				t.Errorf("%q is reserved, but %q does not use it", key, owner)
			}
		}
		if name := ShardCounter(key); ShardCounterOwner(name) != key || ShardQueueOwner(name) != "" {
			t.Errorf("on a shard, %q does not belong only to %q", name, key)
		}
	})
}

func TestHasHashTag(t *testing.T) {
	for key, want := range map[string]bool{"": false, "a:": false, "{a}": true, "x:{a}:": true, "{}{a}": false, "{a": false, "}a{": false} {
		if got := HasHashTag(key); got != want {
			t.Errorf("HasHashTag(%q) = %v, want %v", key, got, want)
		}
	}
}
