package jobrecord

import (
	"testing"
	"time"
)

func TestStoredFormat(t *testing.T) {
	const start = "quorumlock:job1 7 ABC XY 20000 3620000 1 shop zürich"
	for value, want := range map[string]Record{
		start: {Seq: 7, ID: "ABC", After: "XY", Hold: 20 * time.Second, Age: 5 * time.Second, Final: true, Name: "shop zürich"},
		"quorumlock:job1 7 ABC 7200000ms 20000 3620000 0 ": {Seq: 7, ID: "ABC", Took: 2 * time.Hour, Hold: 20 * time.Second, Age: 5 * time.Second},
	} {
		if got := want.Format(want.TTL()); got != value {
			t.Errorf("Format = %q, want %q", got, value)
		}
		if got, ok := Parse(value, 3615*time.Second); !ok || got != want {
			t.Errorf("Parse = %+v, %t, want %+v", got, ok, want)
		}
	}
	for _, bad := range []string{"", "data", start + "\n", start + "\x1b[2J", "quorumlock:job2 7 A B 1 1 0 ", "quorumlock:job1 7 A B 9999999999999 1 0 "} {
		if got, ok := Parse(bad, time.Second); ok || got.Exists() {
			t.Errorf("Parse(%q) = %+v, %t", bad, got, ok)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("quorumlock:job1 1 A B 999999999999 999999999999 0 ", uint32(1))
	f.Add("quorumlock:job1 1 A 999999999999ms 1 999999999999 0 ", uint32(1))
	f.Fuzz(func(t *testing.T, value string, ms uint32) {
		ttl := time.Duration(ms) * time.Millisecond
		if r, ok := Parse(value, ttl); ok {
			if again, _ := Parse(r.Format(ttl), ttl); again != r || r.Age < 0 || r.Hold < 0 {
				t.Errorf("%q gives %+v, and then %+v", value, r, again)
			}
		}
	})
}
