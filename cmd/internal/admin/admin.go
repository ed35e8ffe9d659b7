// Package admin implements the doctor, init, locks and free commands, which inspect and
// prepare nodes and force-release locks. Each command takes its arguments and a
// console, and returns an exit status. It returns an error only for invalid arguments,
// or flag.ErrHelp; the caller then prints the error or the text from [Help].
//
// [Dial] and [ParseNodes] apply the TLS flags for these and the programs' other commands.
//
// A node has one vote. It is a server, a Sentinel group, a Cluster, or a shard: one of the three
// Cluster slots that the URL option shards=3 uses as nodes. Shards add a hash tag to key names.
// A copy is one node's value of a key, and a foreign value is one that quorumlock did not write.
// An audit (redlock.Audit) checks the nodes and reports findings: notes, warnings and problems.
//
// Without Config.BestEffort, each node stores a marker key, whose loss reveals that it lost data.
// Such a node is quarantined: it may not vote until the locks that it may have lost have expired.
// With Config.Fair, a roster is a value that lists a lock's readers (shared leases) or the waiters
// in its queue, and a reservation is a value that keeps a free lock for its first waiter.
// A job of package jobs has records of its last start and last success, and a job claim: the lock
// KEY:hold, which the help calls the job's hold.
package admin

import (
	"embed"
	"strings"
)

//go:embed help
var helpFiles embed.FS

// Help returns the help text for topic with the program's name filled in, or "" if
// there is none. The topics are this package's commands and "nodes".
func Help(program, topic string) string {
	text, _ := helpFiles.ReadFile("help/" + topic + ".txt")
	return strings.ReplaceAll(string(text), "$PROGRAM", program)
}
