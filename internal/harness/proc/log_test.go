package proc

import (
	"io"
	"strings"
	"testing"
)

func TestLogFindsSplitMessageAndKeepsTail(t *testing.T) {
	log, filler := NewLog("ready"), strings.Repeat("x", logSize)
	for i, text := range []string{"rea", "dy" + filler, "ready"} {
		io.WriteString(log, text)
		if want := i > 0; log.seen != want {
			t.Errorf("after write %d: seen = %t, want %t", i, log.seen, want)
		}
	}
	if got := log.String(); len(got) != logSize || !strings.HasSuffix(got, "xready") {
		t.Errorf("kept %d bytes, want the last %d", len(got), logSize)
	}
}
