package respfake

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// Options configures a [Server]. The zero value selects a standalone Redis
// 7.0.15 without passwords.
type Options struct {
	// Version is the Redis version to report and imitate. The default is
	// "7.0.15". Versions before 7.0 reject SET with both NX and GET, INFO with
	// several sections, and PEXPIRE with options, and they prefix script errors
	// with "ERR Error running script". CLIENT SETINFO requires 7.2.
	Version string
	// Valkey, if set, is the Valkey version to imitate. Version is then
	// ignored, and the server reports redis_version 7.2.4, as Valkey does.
	Valkey string
	// Cluster makes the server a single-node cluster that owns all slots.
	Cluster bool
	// NoHello makes HELLO an unknown command, so that clients fall back to RESP2.
	NoHello bool
	// Users holds the ACL users by name. If there is no "default" entry, the
	// default user has no password and may run every command.
	Users map[string]User
}

// A Server simulates one Redis process, including its data, connections and
// network. Its methods are safe for concurrent use, but must not be called from
// a [Script].
type Server struct {
	opt   Options
	major int
	minor int
	wake  chan struct{} // signals the event loop to check for input
	done  chan struct{} // closed when the event loop exits

	mu       sync.Mutex // guards everything below, and both ends of every connection; never held while waiting
	closed   bool
	sessions map[int64]*session
	lastID   int64
	accepted int
	dbs      [databases]keyspace
	scripts  map[string]Script // registered implementations by SHA-1 digest
	loaded   map[string]bool   // script cache: digests a client has loaded
	info     info
	journal  []Entry
	faults

	provisions bool            // see Provision
	marked     map[string]bool // keys at which a marker has ever been written
}

// databases is the number of databases, the same as the Redis default.
const databases = 16

// A session is the server's end of a connection. Guarded by Server.mu.
type session struct {
	id    int64
	peer  *conn
	in    stream // requests
	query []byte // read from in, not yet run
	ended bool   // the client has closed, and all its remaining bytes are in query
	gone  bool   // closed by the server; pending requests are discarded
	lost  bool   // Lose dropped a reply; close unless Lose also applies to the next buffered request
	quit  bool   // close after the current reply

	db    int
	proto int
	user  *User  // nil if not authenticated
	login string // name of user; "" means the default user
	name  string // set by CLIENT SETNAME
}

// errClientClosed marks the end of a session's request stream.
var errClientClosed = errors.New("closed by the client")

// New starts a server. The caller must close it, and in a synctest bubble must
// do so before the bubble ends. New panics if opt.Version is malformed.
func New(opt Options) *Server {
	if opt.Valkey != "" {
		opt.Version = "7.2.4"
	}
	if opt.Version == "" {
		opt.Version = "7.0.15"
	}
	s := &Server{
		opt:      opt,
		wake:     make(chan struct{}, 1),
		done:     make(chan struct{}),
		scripts:  make(map[string]Script),
		sessions: make(map[int64]*session),
		marked:   make(map[string]bool),
	}
	if _, err := fmt.Sscanf(opt.Version, "%d.%d", &s.major, &s.minor); err != nil {
		panic(fmt.Sprintf("respfake: invalid version %q: %v", opt.Version, err))
	}
	s.boot(false)
	go s.loop()
	return s
}

// Close closes all connections, fails all blocked dials, and waits for the
// server's goroutine to exit. It may be called more than once.
func (s *Server) Close() {
	s.mu.Lock()
	s.closed = true
	s.cut(time.Now())
	s.poke()
	s.mu.Unlock()
	<-s.done
}

// versionAtLeast reports whether the server's version is major.minor or later.
func (s *Server) versionAtLeast(major, minor int) bool {
	return s.major > major || s.major == major && s.minor >= minor
}

// Conns returns the number of open connections. A connection closed by its
// client is counted until the server has read everything sent on it.
func (s *Server) Conns() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.sessions)
}

// Accepted returns the total number of connections accepted, across restarts.
func (s *Server) Accepted() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.accepted
}
