package sim

import "testing"

// A script must reproduce the plan that it was printed from.
func TestProgressScriptGivesSameTrace(t *testing.T) {
	for seed := range uint64(scaled(60)) {
		p := DrawProgress(seed)
		if g := p.progress; p.Keys > 1 || p.Slots > 0 || p.Mix.Reads > 0 || g.firstReads || g.firstWrites {
			continue // the Go scheduler orders the goroutines for keys, slots and readers
		}
		q, err := Parse(p.String())
		if err != nil {
			t.Fatalf("%v\n%s", err, p)
		}
		if a, b := Run(t, p), Run(t, q); a.Trace != b.Trace {
			t.Errorf("seed %d: %x, but %x from its script", seed, a.Trace, b.Trace)
		}
	}
}
