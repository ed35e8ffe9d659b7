package admin

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// counter returns a field of INFO stats.
func counter(t *testing.T, s *redisproc.TestServer, field string) int {
	t.Helper()
	match := regexp.MustCompile(field + `:(\d+)`).FindStringSubmatch(s.Do("info", "stats"))
	if match == nil {
		t.Fatalf("INFO lacks %s", field)
	}
	n, _ := strconv.Atoi(match[1])
	return n
}

// Replies count toward maxmemory, so large ones evict keys.
func TestCommandsReadOnlyStartOfApplicationData(t *testing.T) {
	d, servers := newDeployment(t, 1, "app:", redisproc.Options{})
	s := servers[0]
	const size = 1 << 20
	s.Do("set", "app:a:page", theirs+" "+strings.Repeat("x", size)+"\n", "ex", 3600) // starts like a lease

	prog.Check(t, cli.ExitOK, "1 other key", "locks", "-nodes", d.nodes)
	prog.Check(t, cli.ExitOK, "app:a:page", "locks", "-nodes", d.nodes, "-all")
	prog.Check(t, cli.ExitFailure, "app:a:page", "free", "-nodes", d.nodes, "-yes", "page")
	prog.Check(t, cli.ExitFailure, "application data", "free", "-nodes", d.nodes, "-yes", "app:a:page")
	d.initUnusedSilently()
	if sent := counter(t, s, "total_net_output_bytes"); sent >= size {
		t.Errorf("the server sent %d bytes, want less than the value's %d", sent, size)
	}
}

func TestScanAgreesWithAndWithoutGetRange(t *testing.T) {
	d, servers := newDeployment(t, 2, "", redisproc.Options{})
	servers[1].Do("acl", "setuser", "default", "-getrange")
	renamed := redisproc.StartForTest(t, redisproc.Options{Args: []string{"--rename-command", "GETRANGE", "HIDDEN"}})
	servers = append(servers, renamed)
	d.nodes += ",redis://" + renamed.Addr()

	var readers stored.Roster
	for i := range 30 {
		readers.Entries = append(readers.Entries, stored.RosterEntry{Deadline: time.Hour.Milliseconds(), Text: fmt.Sprint(theirs, " reader-", i)})
	}
	list, _ := readers.Format(stored.ReadersHeader)
	values := map[string]string{
		"readers": list, "lease": theirs + " " + strings.Repeat("n", 128), "redsync": strings.Repeat("A", 22) + "==",
		"page": strings.Repeat("x", 2000), "empty": "",
	}
	for _, s := range servers {
		for key, value := range values {
			s.Do("set", key, value, "ex", 3600)
		}
		s.Do("lpush", "list", "x")
	}
	for _, want := range []string{"reader-29", "nnnn", "another library", "3 other keys"} {
		prog.Check(t, cli.ExitOK, want, "locks", "-nodes", d.nodes)
	}
	if text := prog.Check(t, cli.ExitOK, "page", "locks", "-nodes", d.nodes, "-all"); strings.Contains(text, "1 of 3") {
		t.Errorf("the copies of a value differ:\n%s", text)
	}

	if redisproc.IsBefore(t, 7) {
		return // the server may not count its error replies
	}
	for _, s := range servers[1:] {
		s.Do("eval", "for i = 1, 4000 do redis.call('set', i, i) end return 1", 0)
		prog.Check(t, cli.ExitOK, "4003 other keys", "locks", "-nodes", s.Addr())
		if n := counter(t, s, "total_error_replies"); n == 0 || n > 2000 {
			t.Errorf("%d commands were rejected, want one page of about 1000", n)
		}
	}
}
