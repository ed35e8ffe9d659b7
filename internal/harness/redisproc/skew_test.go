//go:build unix

package redisproc

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"
)

// skewed starts a server with an adjustable clock and connects a client to it.
func skewed(t *testing.T) (*Server, *client) {
	t.Helper()
	RequireClock(t)
	s := start(t, Options{SkewedClock: true})
	return s, dial(t, "tcp", s.Addr())
}

// clockRefresh is how long Valkey 9 extrapolates from one reading of the wall clock.
// During that time it misses a step, and its clock runs at the real rate. The reading
// may be that of a periodic task, so any command can see an extrapolated time.
const clockRefresh = time.Millisecond

// awaitClockRefresh waits until the server has seen the last change to its clock.
func awaitClockRefresh() { time.Sleep(5 * clockRefresh) }

// clock returns the server's time and the local times before and after the
// query.
func (c *client) clock() (shown, before, after time.Time) {
	c.t.Helper()
	awaitClockRefresh()
	before = time.Now()
	c.send("TIME")
	c.line()
	sec, _ := strconv.ParseInt(c.bulk(), 10, 64)
	usec, _ := strconv.ParseInt(c.bulk(), 10, 64)
	return time.Unix(sec, usec*1000), before, time.Now()
}

// ahead checks that the server's clock is ahead of the local clock by want.
func (c *client) ahead(want time.Duration) {
	c.t.Helper()
	shown, before, after := c.clock()
	if shown.Before(before.Add(want-clockRefresh)) || shown.After(after.Add(want+clockRefresh)) {
		c.t.Errorf("server time %v at local time %v to %v, want an offset of %v", shown, before, after, want)
	}
}

func (c *client) number(words ...string) int {
	c.t.Helper()
	n, err := strconv.Atoi(strings.TrimPrefix(c.ask(words...), ":"))
	if err != nil {
		c.t.Fatal(err)
	}
	return n
}

func TestStepForwardExpiresKeys(t *testing.T) {
	s, c := skewed(t)
	c.ahead(0)
	c.ask("SET", "short", "v", "EX", "3000")
	c.ask("SET", "long", "v", "EX", "9000")
	if err := s.StepClock(time.Hour); err != nil {
		t.Fatal(err)
	}
	awaitClockRefresh()
	if got := c.number("PTTL", "short"); got != -2 {
		t.Errorf("PTTL short = %d, want -2", got)
	}
	if got := c.number("PTTL", "long"); got <= 0 || got > 5400_000 {
		t.Errorf("PTTL long = %d, want 1 to 5,400,000", got)
	}
	c.ahead(time.Hour)
}

func TestStepBackExtendsTTL(t *testing.T) {
	s, c := skewed(t)
	c.ask("SET", "k", "v", "EX", "3000")
	if err := s.StepClock(-time.Hour); err != nil {
		t.Fatal(err)
	}
	awaitClockRefresh()
	if got := c.number("PTTL", "k"); got <= 3600_000 || got > 6600_000 {
		t.Errorf("PTTL = %d, want 3,600,001 to 6,600,000", got)
	}
	c.ahead(-time.Hour)
}

func TestClockRunsAtItsRate(t *testing.T) {
	for _, rate := range []float64{2, 0.5, 1000} {
		s, c := skewed(t)
		stepped := time.Now()
		if err := s.StepClock(time.Minute); err != nil {
			t.Fatal(err)
		}
		if err := s.SetClockRate(rate); err != nil {
			t.Fatal(err)
		}
		shown1, before1, after1 := c.clock()
		time.Sleep(50 * time.Millisecond) // enough to tell the rates apart
		shown2, before2, after2 := c.clock()
		passed := float64(shown2.Sub(shown1))
		margin := 2 * float64(clockRefresh) * max(rate, 1) // either reading may be extrapolated
		least, most := float64(before2.Sub(after1))*rate-margin, float64(after2.Sub(before1))*rate+margin
		if passed < least || passed > most {
			t.Errorf("rate %v: %v elapsed, want %v to %v", rate, time.Duration(passed), time.Duration(least), time.Duration(most))
		}
		if shown1.Before(stepped.Add(time.Minute)) {
			t.Error("SetClockRate moved the clock backward")
		}
	}
}

func TestClockSurvivesRestartsAndAffectsUptime(t *testing.T) {
	s, _ := skewed(t)
	if err := s.StepClock(time.Hour); err != nil {
		t.Fatal(err)
	}
	for _, data := range []Data{Wipe, Keep} {
		if err := s.Restart(timeoutContext(t), data); err != nil {
			t.Fatal(err)
		}
		dial(t, "tcp", s.Addr()).ahead(time.Hour)
	}
	if err := s.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := s.StepClock(time.Hour); err != nil {
		t.Fatal(err)
	}
	if err := s.Restart(timeoutContext(t), Wipe); err != nil {
		t.Fatal(err)
	}
	c := dial(t, "tcp", s.Addr())
	c.ahead(2 * time.Hour)
	if up := c.uptime(); up >= 3600 {
		t.Errorf("uptime = %d s, want less than 3600", up)
	}
	if err := s.StepClock(time.Hour); err != nil {
		t.Fatal(err)
	}
	// The server refreshes its cached time only periodically.
	for deadline := time.Now().Add(testTimeout); c.uptime() < 3600; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("uptime = %d s, want at least 3600", c.uptime())
		}
	}
}

func (c *client) uptime() int {
	c.t.Helper()
	c.send("INFO", "server")
	_, text, _ := strings.Cut(c.bulk(), "uptime_in_seconds:")
	text, _, _ = strings.Cut(text, "\r")
	n, err := strconv.Atoi(text)
	if err != nil {
		c.t.Fatal(err)
	}
	return n
}

func TestOnlyWallClocksAreMoved(t *testing.T) {
	RequireClock(t)
	w, err := newWallClock(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer w.close()
	program := filepath.Join(t.TempDir(), "clocks")
	if said, err := exec.Command(compiler()[0], append(compiler()[1:], "-o", program, "testdata/clocks.c")...).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, said)
	}
	w.set(func(now *setting) { now.shown += int64(time.Hour) })
	before := time.Now().Add(time.Hour).UnixNano()
	cmd := exec.Command(program)
	cmd.Env = append(os.Environ(), w.environment()...)
	out, err := cmd.Output()
	after := time.Now().Add(time.Hour).UnixNano()
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	if len(lines) != 6 {
		t.Fatalf("%s", out)
	}
	units := []int64{1, 1, 1000, int64(time.Second)}
	for i, line := range lines {
		var name string
		var n [3]int64
		words, _ := fmt.Sscan(line, &name, &n[0], &n[1], &n[2])
		if i < 4 { // a wall clock
			if words != 2 || n[0] < before/units[i]*units[i] || n[0] > after {
				t.Errorf("%s: want %d to %d", line, before, after)
			}
		} else if words != 4 || n[0] > n[1] || n[1] > n[2] {
			t.Errorf("%s: want nondecreasing readings", line)
		}
	}
}

func TestClockChangesRequireSkewedClock(t *testing.T) {
	s := start(t, Options{})
	if err := s.StepClock(time.Hour); err == nil {
		t.Error("StepClock succeeded without SkewedClock")
	}
	if err := s.SetClockRate(2); err == nil {
		t.Error("SetClockRate succeeded without SkewedClock")
	}
}

func TestCloseRemovesClockFiles(t *testing.T) {
	RequireClock(t)
	dir := t.TempDir()
	s := start(t, Options{SkewedClock: true, Dir: dir})
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	leftNothingIn(t, dir)
	if err := s.StepClock(time.Hour); !errors.Is(err, ErrClosed) {
		t.Errorf("StepClock after Close: %v", err)
	}
	script(t, "exit 3")
	if s, err := Start(timeoutContext(t), Options{SkewedClock: true, Dir: dir}); err == nil {
		s.Close()
		t.Fatal("Start succeeded, want an error")
	}
	leftNothingIn(t, dir)
}

// noCompilerEnv marks the test subprocess that runs without a C compiler.
const noCompilerEnv = "REDISPROC_TEST_NO_COMPILER"

func TestMissingCompilerIsASkipAndInCIAFailure(t *testing.T) {
	if os.Getenv(noCompilerEnv) != "" {
		var tb fakeTB
		RequireClock(&tb)
		_, err := Start(t.Context(), Options{SkewedClock: true})
		fmt.Println(tb.ended, err)
		return
	}
	if runtime.GOOS != "linux" {
		t.Skip("the clock shim requires Linux")
	}
	Require(t)
	for ci, want := range map[string]string{"": "skipped", "true": "failed"} {
		cmd := exec.Command(os.Args[0], "-test.run=^TestMissingCompilerIsASkipAndInCIAFailure$")
		cmd.Env = append(os.Environ(), noCompilerEnv+"=1", "CC=/no/such/compiler", "CI="+ci)
		out, err := cmd.Output()
		if err != nil || !strings.HasPrefix(string(out), want+" set up skewed clock: ") || !strings.Contains(string(out), "/no/such/compiler") {
			t.Errorf("CI=%q: %v\n%s", ci, err, out)
		}
	}
}
