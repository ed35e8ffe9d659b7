package respfake

import (
	"strings"
	"time"
)

// faults holds the injected server and network faults. It is guarded by
// Server.mu.
type faults struct {
	hung         bool
	refuse       bool
	blackhole    bool
	late, lag    time.Duration
	losing       faultBudget
	muting       faultBudget
	errorReplies map[string]string // error reply by command name or "*"
	writeError   string            // error reply to writes; empty if none
	acceptError  string            // error sent to new connections before closing them
}

// Hang pauses the server, like SIGSTOP. Clients can still connect and send
// requests, but no request runs or gets a reply until [Server.Continue] is
// called.
func (s *Server) Hang() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hung = true
}

// Continue resumes the server after [Server.Hang]. Before returning, it runs
// all requests that have arrived, including those on connections that the
// client has since closed.
func (s *Server) Continue() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hung = false
	s.step(time.Now())
	s.poke()
}

// Refuse sets whether new dials fail immediately with ECONNREFUSED. Existing
// connections are not affected.
func (s *Server) Refuse(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuse = on
}

// Blackhole sets whether new dials block until their context is done or the
// server is closed. Turning it off does not unblock dials that are already
// waiting.
func (s *Server) Blackhole(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.blackhole = on
}

// Lag delays subsequent replies by d without delaying the requests. Like
// [Server.Late], it never reorders data within a connection.
func (s *Server) Lag(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lag = d
}

// Late delays the arrival of subsequent client writes and closes by d. Bytes
// already in flight keep their arrival time, so a request written between
// Late(d) and Late(0) can be overtaken by requests on other connections.
func (s *Server) Late(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.late = d
}

// Lose makes the server run the next n requests, drop their replies and close
// their connections. If several of these requests have already arrived in a row
// on one connection, they all run before it is closed. Each call replaces the
// previous setting.
//
// If commands are given, only requests for those commands are affected. Names
// are case-insensitive and have the form "set" or "client|kill". The name
// "client" covers all CLIENT subcommands.
func (s *Server) Lose(n int, commands ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.losing = faultBudget{n, commands}
}

// Mute makes the server run the next n requests without replying. Their
// connections stay open. The optional commands select requests as in
// [Server.Lose].
func (s *Server) Mute(n int, commands ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.muting = faultBudget{n, commands}
}

// Reply makes the server reject every request for command with the error text, such
// as "READONLY You can't write against a read only replica.". An empty text removes
// the fault. The command is named as in [Server.Lose], but must be lowercase; "*"
// matches every command.
func (s *Server) Reply(command, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.errorReplies == nil {
		s.errorReplies = make(map[string]string)
	}
	s.errorReplies[command] = text
	if text == "" {
		delete(s.errorReplies, command)
	}
}

// RefuseWrites makes every write fail with the error text, including writes in
// scripts. It can simulate an out-of-memory error, for example. An empty text
// removes the fault. A server whose role is "slave" rejects writes even without
// this fault.
func (s *Server) RefuseWrites(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writeError = text
}

// writeRejection returns the error reply for writes, or "" if writes are
// allowed.
func (s *Server) writeRejection(now time.Time) string {
	if s.writeError == "" && s.info.field("role", now) == "slave" {
		return "READONLY You can't write against a read only replica."
	}
	return s.writeError
}

// TurnAway makes the server send the error text to each new connection and
// close it immediately, as Redis does when it reaches maxclients. An empty text
// removes the fault.
func (s *Server) TurnAway(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acceptError = text
}

// errorReply returns the error that Server.Reply set for the named command, or
// "" if there is none. The most specific rule wins.
func (f *faults) errorReply(name string) string {
	container, _, _ := strings.Cut(name, "|")
	for _, rule := range []string{name, container, "*"} {
		if text := f.errorReplies[rule]; text != "" {
			return text
		}
	}
	return ""
}

// Cut closes every connection and discards requests that the server has not
// read.
func (s *Server) Cut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cut(time.Now())
}

// Restart simulates killing and restarting the server process. It closes all
// connections, discards unread requests, assigns a new run_id and process ID,
// and resets the uptime, client IDs and script cache. It deletes all keys
// unless keepData is true. Restart ends a [Server.Hang]; other faults remain in
// effect.
func (s *Server) Restart(keepData bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cut(time.Now())
	s.hung, s.provisions = false, false
	s.boot(keepData)
}

// boot initializes the state of a new server process.
func (s *Server) boot(keepData bool) {
	s.lastID = 0
	s.loaded = make(map[string]bool)
	s.info.boot(s.opt)
	if !keepData {
		s.flush()
	}
}

// A faultBudget limits a fault to a number of matching requests.
type faultBudget struct {
	left     int
	commands []string // if empty, every command matches
}

// take reports whether the fault applies to a request for the named command,
// and if so decrements the budget.
func (r *faultBudget) take(name string) bool {
	if r.left <= 0 || len(r.commands) > 0 && !matches(name, r.commands) {
		return false
	}
	r.left--
	return true
}

// matches reports whether name is one of commands or a subcommand of one,
// ignoring case.
func matches(name string, commands []string) bool {
	container, _, _ := strings.Cut(name, "|")
	for _, command := range commands {
		if strings.EqualFold(command, name) || strings.EqualFold(command, container) {
			return true
		}
	}
	return false
}
