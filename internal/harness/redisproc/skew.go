package redisproc

import (
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// StepClock moves the server's wall clock forward, or backward if by is
// negative. It requires [Options.SkewedClock]. Like setting a machine's time,
// it affects key expiry and uptime, but not the server's timers, which use the
// monotonic clock.
//
// The clock persists across restarts and can be set while the server is down.
func (s *Server) StepClock(by time.Duration) error {
	return s.setClock(func(now *setting) { now.shown += int64(by) })
}

// SetClockRate sets the speed of the server's wall clock: 1 is real time and 2
// is twice as fast. Like [Server.StepClock], it requires [Options.SkewedClock]
// and persists across restarts.
func (s *Server) SetClockRate(rate float64) error {
	return s.setClock(func(now *setting) { now.rate = rate })
}

// FreezeClock stops the server's wall clock at the given time. Only
// [Server.StepClock] and [Server.SetClockRate] move it afterward.
func (s *Server) FreezeClock(at time.Time) error {
	return s.setClock(func(now *setting) { now.shown, now.rate = at.UnixNano(), 0 })
}

func (s *Server) setClock(change func(now *setting)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return ErrClosed
	case s.clock == nil:
		return errors.New("set clock: server was started without Options.SkewedClock")
	}
	return s.clock.set(change)
}

// RequireClock skips the test if [Options.SkewedClock] is unavailable. On Linux,
// it fails the test instead if the environment variable CI is "true".
func RequireClock(tb proc.TB) {
	tb.Helper()
	_, err := shim()
	if err != nil && runtime.GOOS != "linux" {
		tb.Skipf("no clock skew: %v", err)
	}
	proc.Require(tb, "clock skew", err)
}

//go:embed clockshim.c
var shimSource []byte

// shim compiles clockshim.c once and returns the contents of the shared
// library.
var shim = sync.OnceValues(func() ([]byte, error) {
	if runtime.GOOS != "linux" {
		return nil, fmt.Errorf("%w: requires Linux", errors.ErrUnsupported)
	}
	dir, err := os.MkdirTemp("", "redisproc-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	source, library := filepath.Join(dir, "clockshim.c"), filepath.Join(dir, "clockshim.so")
	if err := os.WriteFile(source, shimSource, 0o600); err != nil {
		return nil, err
	}
	cc := compiler()
	said, err := exec.Command(cc[0], append(cc[1:], "-Wall", "-Wextra", "-O2", "-shared", "-fPIC", "-o", library, source)...).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%v: %w\n%s", cc, err, said)
	}
	return os.ReadFile(library)
})

// compiler returns the C compiler command: $CC if set, otherwise cc or gcc.
func compiler() []string {
	if named := strings.Fields(os.Getenv("CC")); len(named) > 0 {
		return named
	}
	if _, err := exec.LookPath("cc"); err != nil {
		return []string{"gcc"}
	}
	return []string{"cc"}
}

// A wallClock controls a server's skewed clock. Its files are in a separate
// directory so that they survive a Wipe.
type wallClock struct {
	dir  string
	page *os.File // layout matches struct page in clockshim.c
	slot byte     // index of the current setting in page
	now  setting
}

// A setting defines the skewed time as shown + (now - real) * rate. Times are
// in Unix nanoseconds.
type setting struct {
	real, shown int64
	rate        float64
}

// newWallClock returns a clock that initially matches the system clock.
func newWallClock(dir string) (*wallClock, error) {
	library, err := shim()
	if err != nil {
		return nil, err
	}
	if dir, err = os.MkdirTemp(dir, "redisproc-clock-"); err != nil {
		return nil, err
	}
	page, err := os.Create(filepath.Join(dir, "page"))
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	real := time.Now().UnixNano()
	c := &wallClock{dir: dir, page: page, now: setting{real, real, 1}}
	err = errors.Join(
		os.WriteFile(c.library(), library, 0o700),
		page.Truncate(settingsAt+settings*settingSize),
		c.set(func(*setting) {}))
	if err != nil {
		return nil, errors.Join(err, c.close())
	}
	return c, nil
}

// Offset, length and element size of the settings array in clockshim.c.
const settingsAt, settings, settingSize = 64, 128, 24

// set applies change to the clock's current setting and publishes the result.
func (c *wallClock) set(change func(now *setting)) error {
	real := time.Now().UnixNano()
	next := setting{real, c.now.shown + int64(float64(real-c.now.real)*c.now.rate), c.now.rate}
	change(&next)
	slot := (c.slot + 1) % settings
	var b []byte
	b = binary.NativeEndian.AppendUint64(b, uint64(next.real))
	b = binary.NativeEndian.AppendUint64(b, uint64(next.shown))
	b = binary.NativeEndian.AppendUint64(b, math.Float64bits(next.rate))
	if _, err := c.page.WriteAt(b, settingsAt+int64(slot)*settingSize); err != nil {
		return err
	}
	if _, err := c.page.WriteAt([]byte{slot}, 0); err != nil {
		return err
	}
	c.slot, c.now = slot, next
	return nil
}

// environment returns the environment variables that make a process use c.
func (c *wallClock) environment() []string {
	return []string{"LD_PRELOAD=" + c.library(), "QUORUMLOCK_CLOCK=" + filepath.Join(c.dir, "page")}
}

func (c *wallClock) library() string { return filepath.Join(c.dir, "clockshim.so") }

func (c *wallClock) close() error { return errors.Join(c.page.Close(), os.RemoveAll(c.dir)) }
