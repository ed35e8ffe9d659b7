package keyname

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
		{strings.Join(QueuePatterns("a*"), " "), "a*:queue:{} a*:queue:{a*}"},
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
	key := strings.Repeat("k", 100)
	counter, queue := Counter(key), Queue(key)
	if n := testing.AllocsPerRun(10, func() { _, _ = CounterOwner(counter), QueueOwner(queue) }); n != 0 {
		t.Errorf("got %v allocations, want 0", n)
	}
}

func TestHasHashTag(t *testing.T) {
	for key, want := range map[string]bool{"": false, "a:": false, "{a}": true, "x:{a}:": true, "{}{a}": false, "{a": false, "}a{": false} {
		if got := HasHashTag(key); got != want {
			t.Errorf("HasHashTag(%q) = %v, want %v", key, got, want)
		}
	}
}
