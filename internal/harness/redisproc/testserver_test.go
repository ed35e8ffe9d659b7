package redisproc

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestDoReturnsReplyAsText(t *testing.T) {
	s := StartForTest(t, Options{})
	for _, tc := range []struct {
		args []any
		want string
	}{
		{[]any{"keys", "*"}, "[]"},
		{[]any{"get", "k"}, ""},
		{[]any{"set", "k", 41}, "OK"},
		{[]any{"incr", "k"}, "42"},
		{[]any{"eval", "return {1, {'a', 'b'}}", 0}, "[1 [a b]]"},
	} {
		if got := s.Do(tc.args...); got != tc.want {
			t.Errorf("%v: got %q, want %q", tc.args, got, tc.want)
		}
	}
}

// An errorLog collects errors instead of failing the test.
type errorLog struct {
	*testing.T
	text string
}

func (l *errorLog) Errorf(format string, args ...any) { l.text += fmt.Sprintf(format, args...) }

func TestDoReportsErrorReply(t *testing.T) {
	log := &errorLog{T: t}
	if got := StartForTest(log, Options{}).Do("nonsense"); got != "" || !strings.Contains(log.text, "unknown command") {
		t.Errorf("got reply %q and error %q", got, log.text)
	}
}

func TestTestServerReportsItsState(t *testing.T) {
	s := StartForTest(t, Options{})
	s.Do("set", "k", "v")
	if !s.Has("k") || s.Has("other") {
		t.Error("Has does not match the keys")
	}
	if exists, del := s.Calls("exists"), s.Calls("del"); exists != 2 || del != 0 {
		t.Errorf("got %d calls of EXISTS and %d of DEL, want 2 and 0", exists, del)
	}
	if role, none := s.Info("replication", "role"), s.Info("replication", "none"); role != "master" || none != "" {
		t.Errorf("got fields %q and %q", role, none)
	}
	if got := s.Time(); time.Since(got).Abs() > testTimeout {
		t.Errorf("got time %v at %v", got, time.Now())
	}
}

func TestFollowWaitsForData(t *testing.T) {
	master, replica := StartForTest(t, Options{}), StartForTest(t, Options{})
	master.Do("set", "k", "v")
	replica.Follow(master)
	if !replica.Has("k") {
		t.Error("the replica lacks the master's key")
	}
}

func TestTestServerClosesWithTest(t *testing.T) {
	Require(t)
	var s *TestServer
	if !t.Run("owner", func(t *testing.T) { s = StartForTest(t, Options{}) }) || s == nil {
		return
	}
	if err := s.Restart(t.Context(), Wipe); !errors.Is(err, ErrClosed) {
		t.Errorf("Restart: got %v, want ErrClosed", err)
	}
}
