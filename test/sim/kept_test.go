package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// A recorded run reports the keys on each node and the result of each step.
func TestRecordedScripts(t *testing.T) {
	p, err := Parse(`
		timely
		keeping
		fenced
		delay 1us
		ttl 1s
		at 100ms c1 acquire k
		at 100ms c1 work k 300ms
		at 300ms for 1s pause c1
		at 100ms c1 write k
		at 500ms for 100ms wipe n3
		at 1200ms c2 acquire k
		at 1500ms c2 release k`)
	if err != nil {
		t.Fatal(err)
	}
	p.Recorded = true
	r := Run(t, p)
	var got []string
	about := func(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) }
	for _, k := range r.Kept {
		if k.Key == "k" && k.From < 2*time.Second {
			got = append(got, fmt.Sprintf("n%d %s c%d %v %v", k.Node+1, k.Key, k.Client+1, about(k.From), about(k.Until)))
		}
	}
	for _, d := range r.Done {
		got = append(got, fmt.Sprintf("c%d %s %v %v %t", d.Client+1, d.Verb, about(d.From), about(d.Until), d.Err == nil))
	}
	want := `n1 k c1 100ms 1.1s
n1 k c2 1.2s 1.5s
n2 k c1 100ms 1.1s
n2 k c2 1.2s 1.5s
n3 k c1 100ms 600ms
n3 k c2 1.2s 1.5s
c1 acquire 100ms 100ms true
c2 acquire 1.2s 1.2s true
c1 work 100ms 1.4s true
c1 write 1.4s 1.4s false
c2 release 1.5s 1.5s true`
	if strings.Join(got, "\n") != want {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), want)
	}
	if a, b := r.Done[0].Fence, r.Done[1].Fence; a == 0 || a >= b || r.Done[3].Fence != a {
		t.Errorf("wrong fencing tokens: %v", r.Done)
	}
}

// Recording must not change the trace. Event counts are not compared, because a
// timer that is due just as its goroutine wakes may fire one extra time.
func TestRecordingChangesNothing(t *testing.T) {
	for seed := range uint64(40) {
		p := Draw(seed)
		a := Run(t, p)
		p.Recorded = true
		if b := Run(t, p); a.Trace != b.Trace {
			t.Errorf("seed %d: recording changed the trace (%d events with it, %d without)", seed, b.Events, a.Events)
		}
	}
}
