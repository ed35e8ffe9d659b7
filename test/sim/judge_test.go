package sim

import (
	"strings"
	"testing"
)

// Each script breaks an assumption that it declares, so the judge must report a
// violation.
func TestJudgeDetectsViolations(t *testing.T) {
	for name, test := range map[string]struct{ script, want string }{
		"clocks of nodes without markers step forward": {`
			timely
			keeping
			unidentified 2
			at 10ms c1 try k
			at 20ms leap n1 by 2s
			at 20ms leap n2 by 2s
			at 30ms c2 try k`, "two holders of k"},
		"early expiry detected at release": {`
			timely
			keeping
			at 10ms c1 try k
			at 20ms for 1s race n1 rate 1
			at 20ms for 1s race n2 rate 1
			at 700ms c1 release k`, "on only 1 of 3 nodes"},
		"early expiry detected at the end of validity": {`
			timely
			keeping
			at 10ms c1 try k
			at 20ms for 1s race n1 rate 1
			at 20ms for 1s race n2 rate 1
			at 1s c1 check k`, "on only 1 of 3 nodes"},
		"nodes without markers restart without data": {`
			timely
			keeping
			unidentified 2
			at 10ms c1 try k
			at 20ms for 10ms wipe n1
			at 20ms for 10ms wipe n2
			at 60ms c2 acquire k`, "two holders of k"},
		"writer beside a reader": {`
			unidentified 2
			timely
			keeping
			fair
			at 10ms c1 tryshare k
			at 20ms flush n1
			at 20ms flush n2
			at 30ms c2 try k`, "two holders of k"},
		"reader beside a writer": {`
			unidentified 2
			timely
			keeping
			fair
			at 10ms c1 try k
			at 20ms flush n1
			at 20ms flush n2
			at 30ms c2 tryshare k`, "two holders of k"},
		"one reader's entry is lost": {`
			timely
			keeping
			fair
			at 10ms c1 tryshare k
			at 20ms for 1s race n1 rate 1
			at 20ms for 1s race n2 rate 1
			at 400ms c2 tryshare k`, "c1 holds k for another 1ns, but the token is on only 1 of 3 nodes"},
		"semaphore overflows": {`
			timely
			keeping
			clients 3
			slots 2
			unidentified 2
			at 10ms c1 tryslot s
			at 20ms c2 tryslot s
			at 30ms flush n1
			at 30ms flush n2
			at 40ms c3 tryslot s`, "too many holders of semaphore s"},
		"fencing token decreases": {`
			keeping
			fenced
			unidentified 3
			at 5ms ahead c1 by 900ms
			at 10ms c1 try k
			at 20ms c1 release k
			at 30ms flush n1
			at 30ms flush n2
			at 30ms flush n3
			at 40ms c2 try k`, "fencing token decreased"},
		"client clock runs at half speed": {`
			timely
			keeping
			at 0s for 1h raced c1 rate -0.5
			at 10ms c1 try k
			at 1500ms c2 try k`, "two holders of k"},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := Parse(test.script)
			if err != nil {
				t.Fatal(err)
			}
			r := Run(t, p)
			if all := strings.Join(r.Violations, "\n"); !strings.Contains(all, test.want) {
				t.Errorf("got violations %q, want %q\n%s", all, test.want, strings.Join(r.Story, "\n"))
			}
			// Without the assumptions, the same run is valid.
			p.Timely, p.Keeping = false, false
			if r := Run(t, p); len(r.Violations) > 0 {
				t.Errorf("without assumptions: got violations %q, want none", r.Violations)
			}
		})
	}
}

// Each kind of fault must occur and end without violating a guarantee.
func TestEveryFaultHappensAndEnds(t *testing.T) {
	for name, k := range kinds {
		t.Run(name, func(t *testing.T) {
			p, err := Parse("fenced\nttl 211ms\nmaxttl 300ms\nacts 4\nthink 20ms\nlength 1s")
			if err != nil {
				t.Fatal(err)
			}
			p.Timely, p.Keeping, p.Durable = k.breaks != timing, true, k.breaks != durable
			p.Fair = k.fairOnly
			f := Fault{Kind: name, At: 15e6, For: 50e6, Node: -1, Client: -1}
			if k.target&aNode != 0 {
				f.Node = 1
			}
			if k.target&aClient != 0 {
				f.Client = 1
			}
			d := dice(1)
			if k.draw != nil {
				k.draw(&d, &p, &f)
			}
			p.Faults = []Fault{f}
			if name == "failback" { // it needs a replaced master
				p.Faults = append(p.Faults, Fault{Kind: "promote", At: 10e6, Node: f.Node, Client: -1})
			}
			r := Run(t, p)
			if r.Faults[name] != 1 {
				t.Errorf("fault did not occur exactly once: %v", r.Faults)
			}
			if len(r.Violations) > 0 {
				t.Errorf("%q", r.Violations)
			}
		})
	}
}
