package cluster

import (
	"os"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/history"
)

func TestRecordReadsOnlyCompleteLines(t *testing.T) {
	r := newRecord(t)
	other, err := os.OpenFile(r.file.Name(), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	write := func(text string) {
		t.Helper()
		if _, err := other.WriteString(text); err != nil {
			t.Fatal(err)
		}
	}
	first := `{"at_ns":5,"client":1,"lease":1,"op":"acquire","outcome":"ok","key":"k","until_ns":9}` + "\n"
	write(first + first[:20])
	if n := len(r.read()); n != 1 {
		t.Errorf("%d events, want 1", n)
	}
	write(first[20:])
	if n := len(r.read()); n != 1 {
		t.Errorf("%d more events, want 1", n)
	}
	if before, after := r.since(4), r.since(5); before != 2 || after != 0 {
		t.Errorf("%d leases after 4 ns, want 2; %d after 5 ns, want 0", before, after)
	}
}

func TestReportRequiresAcquisitionsAndFaults(t *testing.T) {
	for _, r := range []report{{}, {Acquisitions: 1}, {Faults: []string{"one"}}} {
		r.verdict(history.Verdict{})
		if len(r.Wrong) != 1 {
			t.Errorf("%d acquisitions, %d faults: got violations %q, want exactly one", r.Acquisitions, len(r.Faults), r.Wrong)
		}
	}
}
