package stored

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestJobRecordKeepsStoredFormat(t *testing.T) {
	const start = "quorumlock:job1 7 ABC XY 20000 3620000 1 shop zürich"
	for value, want := range map[string]JobRecord{
		start: {Seq: 7, ID: "ABC", After: "XY", Hold: 20 * time.Second, Age: 5 * time.Second, Final: true, Name: "shop zürich"},
		"quorumlock:job1 7 ABC 7200000ms 20000 3620000 0 ": {Seq: 7, ID: "ABC", Took: 2 * time.Hour, Hold: 20 * time.Second, Age: 5 * time.Second},
	} {
		if got := want.Format(want.TTL()); got != value {
			t.Errorf("Format = %q, want %q", got, value)
		}
		if got, ok := ParseJobRecord(value, 3615*time.Second); !ok || got != want {
			t.Errorf("ParseJobRecord = %+v, %t, want %+v", got, ok, want)
		}
	}
	for _, bad := range []string{"", "data", start + "\n", start + "\x1b[2J", "quorumlock:job2 7 A B 1 1 0 ", "quorumlock:job1 7 A B 9999999999999 1 0 "} {
		if got, ok := ParseJobRecord(bad, time.Second); ok || got.Exists() {
			t.Errorf("ParseJobRecord(%q) = %+v, %t", bad, got, ok)
		}
	}
}

func FuzzParseJobRecord(f *testing.F) {
	f.Add("quorumlock:job1 1 A B 999999999999 999999999999 0 ", uint32(1))
	f.Add("quorumlock:job1 1 A 999999999999ms 1 999999999999 0 ", uint32(1))
	f.Fuzz(func(t *testing.T, value string, ms uint32) {
		ttl := time.Duration(ms) * time.Millisecond
		if r, ok := ParseJobRecord(value, ttl); ok {
			if again, _ := ParseJobRecord(r.Format(ttl), ttl); again != r || r.Age < 0 || r.Hold < 0 {
				t.Errorf("%q gives %+v, and then %+v", value, r, again)
			}
		}
	})
}

// FuzzParseAcceptsStoredGrammar compares ParseJobRecord with the grammar that all releases must share. Its
// seeds put each kind of text in each field.
func FuzzParseAcceptsStoredGrammar(f *testing.F) {
	grammar := regexp.MustCompile(`^quorumlock:job1 (\d{1,18}) (\w{1,64}) (?:(\d{1,12})ms|(\w{0,64})) (\d{1,12}) (\d{1,12}) ([01]) ([^\pC]{0,128})$`)
	texts := []string{"", " ", "0", "01", "2", "+1", "-1", "1_0", "a_Z", "a-b", "ms", "0ms", "5ms", "1000000000000ms", "a b", "a\n", "ü", "\u200b", "\u0378", "\xff"}
	for _, n := range []int{12, 13, 18, 19, 64, 65, 128, 129} {
		texts = append(texts, strings.Repeat("9", n), strings.Repeat("0", n), strings.Repeat("ü", n))
	}
	valid := strings.Fields("quorumlock:job1 7 ABC XY 20000 3620000 1 shop")
	for i := range valid {
		f.Add(strings.Join(valid[:i], " "))
		for _, text := range texts {
			f.Add(strings.Join(slices.Concat(valid[:i], []string{text}, valid[i+1:]), " "))
		}
	}
	f.Fuzz(func(t *testing.T, value string) {
		got, ok := ParseJobRecord(value, 0)
		want := grammar.FindStringSubmatch(value)
		if ok != (want != nil) {
			t.Fatalf("ParseJobRecord(%q) reports %t", value, ok)
		}
		if ok && !slices.Equal([]string{got.ID, got.After, got.Name}, []string{want[2], want[4], want[8]}) {
			t.Errorf("ParseJobRecord(%q) = %+v", value, got)
		}
	})
}
