package respfake

import (
	"fmt"
	"slices"
	"time"
)

// An Entry records a request that the server processed. See [Server.Log].
type Entry struct {
	Conn int64     // client ID of the connection; IDs are reused after a restart
	At   time.Time // time at which the request was processed
	Name string    // lowercase command, including any subcommand: "set", "client|kill"
	Args []string  // arguments after the name
	Err  string    // error reply, or "" on success
}

// String formats e on one line, truncating long arguments such as scripts.
func (e Entry) String() string {
	line := fmt.Sprintf("%s conn %d: %s", e.At.Format("15:04:05.000000"), e.Conn, e.Name)
	for _, arg := range e.Args {
		line += fmt.Sprintf(" %.48q", arg)
	}
	if e.Err != "" {
		line += " -> " + e.Err
	}
	return line
}

func (s *Server) record(x *call, reply any) {
	e := Entry{Conn: x.ses.id, At: x.now, Name: x.name, Args: slices.Clone(x.args)}
	if err, ok := reply.(error); ok {
		e.Err = err.Error()
	}
	s.journal = append(s.journal, e)
}

// Log returns the requests processed so far, in order, including rejected ones.
// The optional commands select requests as in [Server.Lose].
func (s *Server) Log(commands ...string) []Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []Entry
	for _, e := range s.journal {
		if len(commands) == 0 || matches(e.Name, commands) {
			out = append(out, e)
		}
	}
	return out
}
