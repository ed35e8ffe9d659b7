package stored

import (
	"reflect"
	"slices"
	"testing"
)

func TestParseRoster(t *testing.T) {
	for _, test := range []struct {
		value string
		pttl  int64
		want  *Roster // nil if value is not a roster
	}{
		{"h 90\n90 a b\n50 é\n", 40, &Roster{50, []RosterEntry{{90, "a b"}, {50, "é"}}}},
		{"h 90\n90 a b\n50 é\n", 39, &Roster{51, []RosterEntry{{90, "a b"}}}},
		{"h 90\n90 a\n", 0, &Roster{90, []RosterEntry{{90, "a"}}}},
		{"h -5\n-5 a\n", 10, &Roster{-15, []RosterEntry{{-5, "a"}}}}, // the clock has stepped back
		{"h 90\nx a\n\n90 b\n", 1, &Roster{89, []RosterEntry{{90, "b"}}}},
		{"h 90\n90 a\n", -1, nil},
		{"g 90\n90 a\n", 1, nil},
		{"90\n90 a\n", 1, nil},
		{"h 90", 1, nil},
		{"h +90\n", 1, nil},
		{"h \n", 1, nil},
		{"h 9223372036854775807\n", 1, nil},
	} {
		got, ok := ParseRoster("h ", test.value, test.pttl)
		if ok != (test.want != nil) || ok && !reflect.DeepEqual(got, *test.want) {
			t.Errorf("ParseRoster(%q, %d) = %v, %v; want %v", test.value, test.pttl, got, ok, test.want)
		}
	}
}

func FuzzFormatKeepsEntries(f *testing.F) {
	f.Add("90\n90 a b\n50 é\n", uint32(40))
	f.Add("-5\n-5 a\n7", uint32(0))
	f.Fuzz(func(t *testing.T, text string, pttl uint32) {
		r, ok := ParseRoster(QueueHeader, QueueHeader+text, int64(pttl))
		if !ok || r.Now < -1<<50 || r.Now > 1<<50 || slices.ContainsFunc(r.Entries, func(e RosterEntry) bool { return e.Deadline > 1<<50 }) {
			return
		}
		value, ttl := r.Format(QueueHeader)
		if got, ok := ParseRoster(QueueHeader, value, ttl); !ok || ttl < 1 || !reflect.DeepEqual(got, r) {
			t.Errorf("%v was stored as %q for %d ms, and read as %v", r, value, ttl, got)
		}
		if slices.ContainsFunc(r.Entries, func(e RosterEntry) bool { return e.Deadline > r.Now+ttl }) {
			t.Errorf("an entry of %v outlasts the TTL of %d ms", r, ttl)
		}
	})
}

func TestWaiterEncoding(t *testing.T) {
	for text, w := range map[string]Waiter{
		"--- 1 c.1 ":                       {Ticket: 1, ID: "c.1"},
		"r-- 2 c.2 a r l n":                {Reads: true, Ticket: 2, ID: "c.2", Name: "a r l n"},
		"-ln 4503599627370496 c.3 naïve 名": {Listens: true, Notified: true, Ticket: 1 << 52, ID: "c.3", Name: "naïve 名"},
	} {
		if w.String() != text || ParseWaiter(text) != w {
			t.Errorf("%#v is encoded as %q, and %q is decoded as %#v", w, w, text, ParseWaiter(text))
		}
	}
}

func FuzzParseWaiterIsStable(f *testing.F) {
	for _, text := range []string{"", "r", "rln x", "rln 7 c.1 a b"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if w := ParseWaiter(text); ParseWaiter(w.String()) != w {
			t.Errorf("%#v is decoded as %#v", w, ParseWaiter(w.String()))
		}
	})
}
