package history

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/fence"
)

// appended returns an Append under holder's first lease, with fencing token
// 10*holder.
func appended(holder int, element string, called, returned time.Duration, o Outcome) Append {
	return Append{Entry: Entry{"k", fence.Token(10 * holder), element}, Holder: holder, Lease: 1, Called: called, Returned: returned, Outcome: o}
}

func TestBadLogsAreFound(t *testing.T) {
	a1 := appended(1, "a1", 1*ms, 2*ms, OK)
	a2 := appended(1, "a2", 3*ms, 4*ms, OK)
	b1 := appended(2, "b1", 5*ms, 6*ms, OK)
	late := appended(1, "late", 7*ms, 8*ms, Fail)
	lost := appended(1, "lost", 7*ms, 0, Unknown)
	early := appended(1, "early", 1, 9*ms, OK)
	other := a2
	other.Holder = 3
	nextLease := a2
	nextLease.Lease = 2
	elsewhere := a1
	elsewhere.Key = "other"
	for _, test := range []struct {
		name    string
		appends []Append
		log     []Entry
		want    []string
	}{
		{"acknowledged append missing", []Append{a1, a2, b1}, []Entry{a1.Entry, b1.Entry},
			[]string{`element "a2" of "k", fencing token 10: acknowledged to holder 1 at 4ms but missing from the store`}},
		{"everything is missing", []Append{a1, b1}, nil,
			[]string{`"a1" of "k", fencing token 10: acknowledged to holder 1`, `"b1" of "k", fencing token 20: acknowledged to holder 2`}},
		{"stored under another key", []Append{a1}, []Entry{elsewhere.Entry},
			[]string{`"a1" of "other", fencing token 10: stored but never appended`, `"a1" of "k", fencing token 10: acknowledged to holder 1`}},
		{"rejected append stored", []Append{a1, late}, []Entry{a1.Entry, late.Entry},
			[]string{`"late" of "k", fencing token 10: stored although the append by holder 1 failed at 8ms`}},
		{"stored twice", []Append{a1, a2}, []Entry{a1.Entry, a2.Entry, a2.Entry},
			[]string{`"a2" of "k", fencing token 10: stored twice`}},
		{"stored without an append", []Append{a1}, []Entry{a1.Entry, {"k", 10, "x"}},
			[]string{`"x" of "k", fencing token 10: stored but never appended`}},
		{"stored with another token", []Append{a1}, []Entry{{"k", 20, "a1"}},
			[]string{`"a1" of "k", fencing token 20: holder 1 appended it with fencing token 10`}},
		{"token decreases", []Append{a1, b1, a2}, []Entry{a1.Entry, b1.Entry, a2.Entry},
			[]string{`"a2" of "k", fencing token 10: stored after fencing token 20`}},
		{"token decreases twice", []Append{a1, b1, a2, lost}, []Entry{a1.Entry, b1.Entry, a2.Entry, lost.Entry},
			[]string{`"a2" of "k", fencing token 10: stored after fencing token 20`, `"lost" of "k", fencing token 10: stored after fencing token 20`}},
		{"stale append with unknown outcome stored", []Append{b1, lost}, []Entry{b1.Entry, lost.Entry},
			[]string{`"lost" of "k", fencing token 10: stored after fencing token 20`}},
		{"two holders share a token", []Append{a1, other}, []Entry{a1.Entry, other.Entry},
			[]string{`"a2" of "k", fencing token 10: lease 1 of holder 3 reused the fencing token from lease 1 of holder 1`}},
		{"two leases of one holder share a token", []Append{a1, nextLease}, []Entry{a1.Entry, nextLease.Entry},
			[]string{`lease 2 of holder 1 reused the fencing token from lease 1 of holder 1`}},
		{"stored after a later append", []Append{a1, a2}, []Entry{a2.Entry, a1.Entry},
			[]string{`"a1" of "k", fencing token 10: acknowledged at 2ms but stored after "a2", whose append started at 3ms`}},
		{"stored after a later and a concurrent append", []Append{a1, a2, early}, []Entry{a2.Entry, early.Entry, a1.Entry},
			[]string{`"a1" of "k", fencing token 10: acknowledged at 2ms but stored after "a2", whose append started at 3ms`}},
		{"zero token", []Append{{Entry: Entry{"k", 0, "a1"}, Called: 1 * ms, Returned: 2 * ms, Outcome: OK}}, []Entry{{"k", 0, "a1"}},
			[]string{`invalid fencing token`}},
	} {
		t.Run(test.name, func(t *testing.T) {
			v := Run{Appends: test.appends, Log: test.log}.Judge()
			faults := v.Faults()
			if v.Clean() || len(faults) != len(test.want) || len(v.Misplaced) != len(test.want) || v.Appended != len(test.log) {
				t.Fatalf("%d appended, faults\n%s", v.Appended, strings.Join(faults, "\n"))
			}
			for i, want := range test.want {
				if !strings.Contains(faults[i], want) {
					t.Errorf("%s, want %s", faults[i], want)
				}
			}
		})
	}
}

func TestGoodLogsAreClean(t *testing.T) {
	a1 := appended(1, "a1", 1*ms, 2*ms, OK)
	a2 := appended(1, "a2", 1*ms, 9*ms, OK)
	b1 := appended(2, "b1", 5*ms, 6*ms, OK)
	late := appended(1, "late", 7*ms, 8*ms, Fail)
	lost := appended(1, "lost", 3*ms, 0, Unknown)
	elsewhere := appended(1, "a1", 1*ms, 2*ms, OK)
	elsewhere.Key = "other"
	for _, test := range []struct {
		name    string
		appends []Append
		log     []Entry
	}{
		{"empty", nil, nil},
		{"two holders, one after the other", []Append{a1, a2, b1}, []Entry{a1.Entry, a2.Entry, b1.Entry}},
		{"concurrent appends reordered", []Append{a1, a2}, []Entry{a2.Entry, a1.Entry}},
		{"stale append rejected", []Append{b1, late}, []Entry{b1.Entry}},
		{"unknown outcome, stored", []Append{a1, lost}, []Entry{a1.Entry, lost.Entry}},
		{"unknown outcome, stored late", []Append{a1, a2, lost}, []Entry{a1.Entry, a2.Entry, lost.Entry}},
		{"unknown outcome, not stored", []Append{a1, lost}, []Entry{a1.Entry}},
		{"same element and token in two lists", []Append{a1, elsewhere}, []Entry{elsewhere.Entry, a1.Entry}},
		{"larger token in another list", []Append{elsewhere, b1}, []Entry{b1.Entry, elsewhere.Entry}},
	} {
		if v := (Run{Appends: test.appends, Log: test.log}).Judge(); !v.Clean() {
			t.Errorf("%s: %v", test.name, v.Faults())
		}
	}
}

func BenchmarkAudit(b *testing.B) {
	for _, n := range []int{1_000, 10_000, 100_000} {
		b.Run(fmt.Sprintf("appends=%d", n), func(b *testing.B) {
			var r Run
			for i := range n {
				a := Append{Entry: Entry{fmt.Sprint("k", i%64), fence.Token(1 + i/640), fmt.Sprint(i)}, Lease: 1 + i/640, Outcome: OK}
				a.Called, a.Returned = time.Duration(2*i+1), time.Duration(2*i+2)
				r.Appends, r.Log = append(r.Appends, a), append(r.Log, a.Entry)
			}
			b.ReportAllocs()
			for b.Loop() {
				if v := r.Judge(); !v.Clean() {
					b.Fatal(v.Faults())
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(n), "ns/append")
		})
	}
}
