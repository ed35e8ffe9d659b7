// Package redisproc runs redis-server or valkey-server as a child process for
// fault testing. A [Server] can be paused, killed, and restarted with its data
// intact, wiped or truncated. Its wall clock can be stepped or made to drift. A
// [Proxy] injects network faults, and records and intercepts commands. A
// [SentinelGroup] and a [Cluster] consist of several servers, can be
// partitioned, and can fail over.
//
// Each server binds only to 127.0.0.1, uses a temporary directory, and has
// persistence disabled by default. On Linux, it terminates when its parent
// process exits for any reason.
package redisproc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// Options configures [Start]. The zero value selects a free port and no
// persistence.
type Options struct {
	// Port is the TCP port to listen on. If zero, a free port is chosen and
	// reserved until Close, so that no other server takes it while this one is down.
	Port int

	// UnixSocket makes the server listen on a Unix socket as well; see
	// [Server.Socket].
	UnixSocket bool

	// Cluster enables cluster mode, with no slots assigned. The cluster bus
	// listens on the server's port plus 10000.
	Cluster bool

	// Dir is the parent of the server's temporary directory. If empty,
	// [os.TempDir] is used. A long Dir may exceed the length limit for Unix
	// socket paths.
	Dir string

	// SkewedClock lets [Server.StepClock] and [Server.SetClockRate] adjust the
	// server's wall clock, which initially matches the system clock. It
	// requires Linux, a C compiler and a dynamically linked server; see
	// [RequireClock].
	SkewedClock bool

	// Args holds extra command-line arguments, such as "--appendonly", "yes".
	// They override this package's defaults, but must not change the port,
	// directory, log file or log level.
	Args []string
}

// A Server manages a server process across kills and restarts. It is safe for
// concurrent use; operations on the process are serialized.
type Server struct {
	binary   string
	args     []string
	port     int
	reserved *proc.Port // nil if Options.Port is set
	dir      string
	socket   string
	memberOptions

	mu     sync.Mutex // guards the fields below
	child  *proc.Process
	log    *proc.Log
	clock  *wallClock // nil unless Options.SkewedClock is set
	closed bool
}

// ErrClosed is returned by attempts to restart a closed server or adjust its
// clock.
var ErrClosed = errors.New("redisproc: server closed")

// errPortTaken reports that the server exited because its port was in use.
var errPortTaken = errors.New("port in use")

// portTries limits how many ports Start tries. An unrelated program may take a
// reserved port before the server binds to it, or use the port of the cluster bus.
const portTries = 20

// Find returns the path of the server executable. It uses the environment
// variable REDIS_SERVER if set, and otherwise searches PATH for redis-server
// and then valkey-server.
func Find() (string, error) {
	if named := os.Getenv("REDIS_SERVER"); named != "" {
		path, err := exec.LookPath(named)
		if err != nil {
			return "", fmt.Errorf("REDIS_SERVER: %w", err)
		}
		return path, nil
	}
	for _, name := range []string{"redis-server", "valkey-server"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", errors.New("neither redis-server nor valkey-server is in PATH, and REDIS_SERVER is not set")
}

// Start starts a server and waits until it replies to PING over TCP. If ctx is
// done first, Start kills the server and returns an error that wraps ctx.Err.
// The caller must close the server.
func Start(ctx context.Context, o Options) (*Server, error) {
	return startServer(ctx, o, memberOptions{})
}

func startServer(ctx context.Context, o Options, m memberOptions) (*Server, error) {
	binary, err := Find()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(o.Dir, "redisproc-")
	if err != nil {
		return nil, fmt.Errorf("create the server's directory, by default in TMPDIR: %w", err)
	}
	s := &Server{binary: binary, args: o.Args, port: o.Port, dir: dir, memberOptions: m}
	maxPort := 32767 // the bus, too, must stay below the ephemeral range
	if o.Cluster {
		s.args = append([]string{"--cluster-enabled", "yes"}, o.Args...)
		maxPort -= busPortOffset
	}
	if slices.Contains(s.args, "--cluster-enabled") {
		s.args = append(busArguments(binary), s.args...)
	}
	if o.UnixSocket {
		s.socket = filepath.Join(dir, "redis.sock")
	}
	if o.SkewedClock {
		if s.clock, err = newWallClock(o.Dir); err != nil {
			return nil, errors.Join(fmt.Errorf("set up skewed clock: %w", err), s.remove())
		}
	}
	for try := 1; ; try++ {
		if o.Port == 0 {
			taken := s.reserved
			s.reserved, err = proc.ReservePortUpTo(maxPort)
			taken.Release()
			if err != nil {
				break
			}
			s.port = s.reserved.Number
		}
		if err = s.launch(ctx); err == nil {
			return s, nil
		}
		if o.Port != 0 || try == portTries || !errors.Is(err, errPortTaken) {
			break
		}
	}
	return nil, errors.Join(err, s.remove())
}

// Addr returns the server's TCP address, which is stable across restarts.
func (s *Server) Addr() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(s.port)) }

// Socket returns the path of the Unix socket, or "" if [Options.UnixSocket] is
// false.
func (s *Server) Socket() string { return s.socket }

// PID returns the ID of the most recently started server process.
func (s *Server) PID() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.child.OS().Pid
}

// Log returns the last 64 KiB of output of the most recently started server
// process.
func (s *Server) Log() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.String()
}

// Stop pauses the process with SIGSTOP. Connections stay open and the kernel
// accepts new ones, but the server does not read or reply. On Linux, Stop waits
// until the process has stopped.
func (s *Server) Stop() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := proc.Stop(s.child.OS()); err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	s.child.WaitStopped()
	return nil
}

// Cont resumes a stopped process. It has no effect on a running process.
func (s *Server) Cont() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := proc.Continue(s.child.OS()); err != nil {
		return fmt.Errorf("continue: %w", err)
	}
	return nil
}

// Kill sends SIGKILL to the process, even if it is stopped, and waits for it to
// exit. It does nothing if the process has already exited.
func (s *Server) Kill() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.child.Kill()
}

// Data specifies whether [Server.Restart] preserves the server's data.
type Data int

const (
	// Keep preserves the data. A running server writes a snapshot first. A
	// killed server recovers only the data that it had persisted, which by
	// default is none.
	Keep Data = iota

	// Wipe deletes the data, simulating the loss of a disk.
	Wipe
)

// Restart kills the process if it is running, starts a new one with the same
// port and arguments, and waits until it replies. If ctx is done first, Restart
// leaves no process running and returns an error that wraps ctx.Err.
func (s *Server) Restart(ctx context.Context, data Data) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrClosed
	}
	if data == Keep && s.child.Running() && !s.sentinel {
		if _, err := s.do(ctx, "SAVE"); err != nil {
			return errors.Join(fmt.Errorf("restart %s: snapshot: %w", s.Addr(), err), s.child.Kill())
		}
	}
	if err := s.child.Kill(); err != nil {
		return err
	}
	if data == Wipe {
		if err := empty(s.dir); err != nil {
			return err
		}
	}
	for {
		err := s.launch(ctx)
		if !errors.Is(err, errPortTaken) {
			return err
		}
		// Something else may have taken the port while the server was down, such
		// as an outgoing connection if the port is ephemeral. Wait until it is free.
		select {
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Close kills the process and removes its directory. It may be called more than
// once.
func (s *Server) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	return errors.Join(s.child.Kill(), s.remove())
}

// remove deletes the server's files and releases its port.
func (s *Server) remove() error {
	s.reserved.Release()
	err := os.RemoveAll(s.dir)
	if s.clock != nil {
		err = errors.Join(err, s.clock.close())
	}
	return err
}

// launch starts a server process and waits until it replies. It leaves nothing
// running if it returns an error.
func (s *Server) launch(ctx context.Context) error {
	if err := s.writeConfig(); err != nil {
		return err
	}
	var env []string
	if s.clock != nil {
		env = s.clock.environment()
	}
	// Every version of Redis and Valkey logs this message; some append the
	// connection type.
	ready := "Ready to accept connections"
	if s.sentinel {
		ready = "Sentinel ID is"
	}
	log := proc.NewLog(ready)
	cmd := exec.Command(s.binary, s.arguments()...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = append(os.Environ(), env...)
	cmd.WaitDelay = time.Second // a forked process that writes a snapshot can keep the output pipe open
	proc.SetProcessGroup(cmd)
	child, err := proc.Start(cmd, syscall.SIGKILL)
	if err != nil {
		return fmt.Errorf("start %s: %w", s.binary, err)
	}
	s.child, s.log = child, log
	if err := s.waitReady(ctx); err != nil {
		return errors.Join(fmt.Errorf("start %s on %s: %w", s.binary, s.Addr(), err), child.Kill())
	}
	return nil
}

// waitReady waits until the child logs that it is listening and replies to PING.
// The message proves that the reply is not from another process on the port.
func (s *Server) waitReady(ctx context.Context) error {
	err := s.child.WaitReady(ctx, s.log)
	switch {
	case err == nil:
		return s.ping(ctx)
	case !s.child.Running() && strings.Contains(s.log.String(), "Address already in use"):
		return errPortTaken
	}
	return err
}

// empty removes the contents of dir.
func empty(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}
