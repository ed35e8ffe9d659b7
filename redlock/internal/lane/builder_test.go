package lane

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"unicode"

	"github.com/quorumlock/quorumlock/redlock/node"
)

// arranged holds a batch's requests and the length of its first half.
type arranged struct {
	calls []*Request
	half  int
}

// arrange splits a queue into batches and puts each in send order.
func arrange(queue []*Request) (batches []arranged) {
	var bb batchBuilder
	for len(queue) > 0 {
		bb.reset(nil)
		n := 0
		for n < len(queue) && n < MaxBatchSize && bb.fits(queue[n].Op) {
			n++
		}
		batches = append(batches, arranged{bb.appendInOrder(nil, queue[:n]), bb.half})
		queue = queue[n:]
	}
	return batches
}

func TestBatchesPreserveKeyOrder(t *testing.T) {
	kinds := map[byte]node.OpKind{'A': node.OpAcquire, 'S': node.OpStamp, 'E': node.OpExtend, 'I': node.OpInspect, 'R': node.OpRelease}
	for _, c := range []struct{ queue, want string }{
		{"Ra Ab Ac Rb", "Ab Ac Ra Rb"},
		{"Ra Aa", "Ra / Aa"},               // the release comes first
		{"Aa Ra", "Aa Ra"},                 // an acquire and its release share a batch
		{"Aa Ra Aa", "Aa Ra | Aa"},         // the next attempt does not
		{"Ra Aa Ra", "Ra / Aa Ra"},         // also after the previous lease's release
		{"Ra Aa Ra Aa", "Ra / Aa Ra | Aa"}, //
		{"Aa Aa", "Aa | Aa"},               // at most one can be granted
		{"Ra Aa Aa", "Ra / Aa | Aa"},       //
		{"Ra Ra", "Ra | Ra"},               // the tokens may differ
		{"Ra Ea", "Ra | Ea"},               //
		{"Ra Ia", "Ra | Ia"},               // an inspection observes an earlier release
		{"Ra Sa", "Ra | Sa"},               //
		{"Ra Aa Ea", "Ra / Aa Ea"},         //
		{"Sa Ab Rb Ea", "Ab Sa Ea Rb"},     //
		{"Ea Ra Ab Ib", "Ab Ea Ib Ra"},     //
		{"Ra Ab Aa Ac", "Ab Ra / Aa Ac"},   // later requests join the second half
		{"Ra Rb Ab Rc Aa", "Ra Rb / Ab Aa Rc"},
		{"Ra Aa Rb Ab", "Ra / Aa Rb | Ab"}, // there is no third half
		{"Ra Rb Rc Ad Aa", "Ad Ra Rb Rc / Aa"},
	} {
		var queue []*Request
		for _, name := range names(c.queue) {
			queue = append(queue, &Request{Op: &node.Op{Kind: kinds[name[0]], Key: name[1:]}})
		}
		got := ""
		for i, batch := range arrange(queue) {
			if i > 0 {
				got += " |"
			}
			for j, req := range batch.calls {
				if j > 0 && j == batch.half {
					got += " /"
				}
				got += " " + string("ASEIR"[req.Op.Kind]) + req.Op.Key
			}
		}
		if got != " "+c.want {
			t.Errorf("queue %q: got batches %q, want %q", c.queue, got[1:], c.want)
		}
	}
}

func TestBatchDoesNotMixFencedAndUnfencedOperations(t *testing.T) {
	var b batchBuilder
	b.reset(nil)
	for i, tt := range []struct {
		kind         node.OpKind
		key, counter string
		fits         bool
	}{
		{node.OpAcquire, "a", "counter", true},
		{node.OpAcquire, "b", "", false},
		{node.OpRelease, "b", "", false}, // it must not overtake its acquire
		{node.OpAcquire, "c", "counter", true},
		{node.OpExtend, "d", "", true}, // each kind is independent
		{node.OpExtend, "e", "counter", false},
		{node.OpSwap, "f", "counter", true},
		{node.OpSwap, "g", "", false},
		{node.OpRelease, "h", "", true}, // releases do not use the counter
		{node.OpRelease, "i", "counter", true},
	} {
		if got := b.fits(&node.Op{Kind: tt.kind, Key: tt.key, Counter: tt.counter}); got != tt.fits {
			t.Errorf("operation %d, %v %s: fits = %t, want %t", i, tt.kind, tt.key, got, tt.fits)
		}
	}
	b.reset(nil)
	if !b.fits(&node.Op{Kind: node.OpAcquire, Key: "b"}) {
		t.Error("the excluded acquire does not fit in the next batch")
	}
}

func names(s string) (all []string) {
	for i := 0; i < len(s); i += 3 {
		all = append(all, s[i:i+2])
	}
	return all
}

// On each key, a release keeps its order relative to all operations, and
// acquires keep their order relative to each other. No request is dropped.
func TestBatchesPreserveKeyOrderInRandomQueues(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var queue []*Request
		for i := range 1 + rng.IntN(300) {
			queue = append(queue, &Request{Node: int16(i), Op: &node.Op{
				Kind: node.OpKind(rng.IntN(5)), Key: fmt.Sprint(rng.IntN(1 + rng.IntN(50))),
			}})
		}
		var sent []*Request
		for _, batch := range arrange(slices.Clone(queue)) {
			if n := len(batch.calls); n > MaxBatchSize || n == 0 {
				t.Fatalf("got a batch of %d requests, want 1 to MaxBatchSize", n)
			}
			sent = append(sent, batch.calls...)
		}
		if len(sent) != len(queue) {
			t.Fatalf("%d of %d sent", len(sent), len(queue))
		}
		at := make([]int, len(queue))
		for i, req := range sent {
			at[req.Node] = i
		}
		for i, a := range queue {
			for _, b := range queue[i+1:] {
				matters := a.Op.Kind == node.OpRelease || b.Op.Kind == node.OpRelease || a.Op.Kind == node.OpAcquire && b.Op.Kind == node.OpAcquire
				if a.Op.Key == b.Op.Key && matters && at[a.Node] > at[b.Node] {
					t.Fatalf("%v of %s was overtaken by %v", a.Op.Kind, a.Op.Key, b.Op.Kind)
				}
			}
		}
	}
}

func BenchmarkBatch(b *testing.B) {
	var queue []*Request
	for i := range MaxBatchSize {
		queue = append(queue, &Request{Op: &node.Op{Kind: node.OpKind(3 * (i % 2)), Key: fmt.Sprint(i)}})
	}
	var bb batchBuilder
	var batch []*Request
	b.ReportAllocs()
	for b.Loop() {
		bb.reset(nil)
		for _, q := range queue {
			bb.fits(q.Op)
		}
		batch = bb.appendInOrder(batch[:0], queue)
	}
}

// In a queue, capitals are exclusive operations and small letters shared ones.
func TestBatchCombinesOnlySharedOperationsFreely(t *testing.T) {
	kinds := map[rune]node.OpKind{'a': node.OpAcquire, 'e': node.OpExtend, 'r': node.OpRelease}
	for queue, want := range map[string]string{
		"aaeraer": "aaaeerr",
		"aAa":     "a A a",
		"rRr":     "r R r",
		"ARa":     "AR a",
		"Ar":      "Ar",
		"Ra":      "Ra",
		"Aa":      "A a",
	} {
		var requests []*Request
		for _, c := range queue {
			requests = append(requests, &Request{Node: int16(c), Op: &node.Op{Kind: kinds[unicode.ToLower(c)], Key: "k", Shared: unicode.IsLower(c)}})
		}
		got := ""
		for _, batch := range arrange(requests) {
			got += " "
			for _, req := range batch.calls {
				got += string(rune(req.Node))
			}
		}
		if got[1:] != want {
			t.Errorf("queue %q: got batches %q, want %q", queue, got[1:], want)
		}
	}
}
