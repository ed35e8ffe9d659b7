package main

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// Short commands, to which onNodes adds the nodes.
const (
	shortRun     = "run -n 8 -c 2"
	shortCompare = "compare -modes uncontended -c 1 -reps 1 -d 500ms"
)

func onNodes(line string, urls ...string) []string {
	return append(strings.Fields(line), "-nodes", strings.Join(urls, ","))
}

// sendAll sends a command, as typed into redis-cli, to each client.
func sendAll(t *testing.T, command string, clients ...*redis.Client) {
	t.Helper()
	var args []any
	for word := range strings.FieldsSeq(command) {
		args = append(args, strings.Trim(word, "'"))
	}
	for _, c := range clients {
		if err := c.Do(t.Context(), args...).Err(); err != nil {
			t.Fatalf("%s: %v", command, err)
		}
	}
}

var aclCommand = regexp.MustCompile(`ACL SETUSER locker .*`)

// startWithDocumentedACL starts three servers, and returns unrestricted clients and the URLs
// of the user in the manual.
func startWithDocumentedACL(t *testing.T) ([]*redis.Client, []string) {
	t.Helper()
	clients, urls := redisproc.StartRedis(t)
	page, err := os.ReadFile("../../docs/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	sendAll(t, aclCommand.FindString(string(page))+" >hunter2", clients...)
	for i, c := range clients {
		urls[i] = "redis://locker:hunter2@" + c.Options().Addr
	}
	return clients, urls
}

// applyGrants checks that a command fails with one list of grants, and applies that list.
func applyGrants(t *testing.T, args []string, clients []*redis.Client) {
	t.Helper()
	_, stderr, status := bench.Run(args...)
	grants := aclCommand.FindAllString(stderr, -1)
	if status != cli.ExitFailure || len(grants) != 1 || strings.Contains(stderr, "reachable") || strings.Contains(stderr, "hunter2") {
		t.Fatalf("status %d, want a failure with one list of grants:\n%s", status, stderr)
	}
	sendAll(t, grants[0], clients...)
}

// checkNoKeys checks that the servers are empty.
func checkNoKeys(t *testing.T, clients []*redis.Client) {
	t.Helper()
	for _, c := range clients {
		if keys, err := c.Keys(t.Context(), "*").Result(); len(keys) > 0 || err != nil {
			t.Errorf("keys left: %q, %v", keys, err)
		}
	}
}

// checkMeasured runs a comparison, checks that every library completed cycles, and returns
// the text.
func checkMeasured(t *testing.T, args []string) string {
	t.Helper()
	stdout, stderr, status := bench.Run(append(args, "-d", "2s", "-json", "-")...)
	var r struct {
		Measurements []struct {
			Who     string
			Figures struct{ Cycles int }
		}
	}
	if err := json.Unmarshal([]byte(stdout), &r); err != nil || status != cli.ExitOK || len(r.Measurements) == 0 {
		t.Errorf("status %d, %v:\n%s", status, err, stderr)
	}
	for _, m := range r.Measurements {
		if m.Figures.Cycles == 0 {
			t.Errorf("%s completed no cycle:\n%s", m.Who, stderr)
		}
	}
	return stderr
}

func TestCommandsDoNotWaitForNewServers(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	text := bench.Check(t, cli.ExitOK, "verdict: clean", onNodes(shortRun, urls...)...)
	text += checkMeasured(t, onNodes(shortCompare+" -with quorumlock,quorumlock-single", urls...))
	if strings.Contains(text, "cannot vote") || strings.Contains(text, "no quorum") {
		t.Errorf("want no quarantine:\n%s", text)
	}
	checkNoKeys(t, clients)
}

func TestRunListsAllMissingGrants(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ flags, revoked, path string }{
		"as documented":  {},
		"fair":           {flags: "-fair"},
		"fenced":         {flags: "-fenced", revoked: "-exists -time"},
		"without INFO":   {revoked: "-info -del"},
		"only DEL":       {revoked: "~redlock-bench:* +scan -del"},
		"other database": {path: "/2"},
		"client name":    {path: "?client_name=bench"},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "as documented" {
				t.Skip("slow")
			}
			clients, urls := startWithDocumentedACL(t)
			sendAll(t, "ACL SETUSER locker "+test.revoked, clients...)
			for i := range urls {
				urls[i] += test.path
			}
			args := onNodes(shortRun+" "+test.flags, urls...)
			applyGrants(t, args, clients)
			if text := bench.Check(t, cli.ExitOK, "verdict: clean", args...); strings.Contains(text, "permission") {
				t.Error(text)
			}
			checkNoKeys(t, clients)
		})
	}
}

func TestCompareListsGrantsOfAllLibraries(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	clients, urls := startWithDocumentedACL(t)
	if redisproc.IsBefore(t, 7) {
		t.Skip("needs Redis 7") // rueidislock uses SET PXAT
	}
	sendAll(t, "ACL SETUSER locker -exists -time", clients...)
	args := onNodes(shortCompare+" -with quorumlock-fenced,quorumlock-fair,redsync,redislock,rueidislock", urls...)
	applyGrants(t, args, clients)
	if text := checkMeasured(t, args); strings.Contains(text, "permission") {
		t.Error(text)
	}
	checkNoKeys(t, clients)

	sendAll(t, "ACL SETUSER locker -msetnx", clients...)
	bench.Check(t, cli.ExitOK, "ACL SETUSER locker +msetnx", onNodes(shortCompare+" -with redsync,redislock", urls...)...)
}

func TestClusterMemberGetsURLToUse(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	redisproc.RequireStrict(t)
	g, err := redisproc.StartCluster(t.Context(), redisproc.ClusterOptions{Replicas: -1, NodeTimeout: time.Minute, Password: groupPassword})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { g.Close() })
	var members []string
	for _, addr := range g.Addrs() {
		members = append(members, "redis://:"+groupPassword+"@"+addr)
	}
	url := "redis+cluster://:PASSWORD@" + g.Addrs()[0] + "?shards=3"
	for _, line := range []string{shortRun, shortRun + " -best-effort", shortCompare} {
		for range 10 { // a third of the random prefixes are in the member's own slots
			bench.Check(t, cli.ExitFailure, "REDLOCK_NODES='"+url, onNodes(line, members[0])...)
		}
		if text := bench.Check(t, cli.ExitFailure, url, onNodes(line, members...)...); strings.Count(text, "+cluster://") != 1 {
			t.Errorf("want one URL for all members: %s", text)
		}
	}
	bench.Check(t, cli.ExitOK, "verdict: clean", onNodes(shortRun, strings.Replace(url, "PASSWORD", groupPassword, 1))...)
}

func TestRunStopsOnlyForFaultOfMajority(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for fault, want := range map[string]string{
		"REPLICAOF " + strings.Replace(deadNode(t), ":", " ", 1): "is a replica: replace it",
		"CONFIG SET maxmemory 1":                                 "rejects writes",
		"CONFIG SET requirepass other":                           "rejects this client",
		"ACL SETUSER default -scan":                              "ACL SETUSER default +scan",
	} {
		clients, urls := redisproc.StartRedis(t)
		args := onNodes(shortRun, urls...)
		sendAll(t, fault, clients[0])
		bench.Check(t, cli.ExitOK, want, args...)
		sendAll(t, fault, clients[1])
		if text := bench.Check(t, cli.ExitFailure, want, args...); strings.Contains(text, "cycles/s") {
			t.Errorf("%s: the load started: %s", fault, text)
		}
	}
}

func TestRunStopsWithoutEval(t *testing.T) {
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	sendAll(t, "ACL SETUSER default -eval", clients...)
	for _, line := range []string{shortRun, shortRun + " -best-effort"} {
		bench.Check(t, cli.ExitFailure, "ACL SETUSER default +eval", onNodes(line, urls[0])...)
	}
}

func TestRunStopsIfReleaseCommandIsRenamed(t *testing.T) {
	t.Parallel()
	redisproc.Require(t)
	for _, command := range []string{"EVAL", "EVALSHA", "MGET"} {
		s := redisproc.StartForTest(t, redisproc.Options{Args: []string{"--rename-command", command, "hidden"}})
		for _, line := range []string{shortRun, shortRun + " -best-effort"} {
			bench.Check(t, cli.ExitFailure, command+" is unknown", onNodes(line, "redis://"+s.Addr())...)
		}
	}
}

func TestRunMeasuresDespiteWarnings(t *testing.T) {
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	sendAll(t, "CONFIG SET maxmemory 1gb", clients[2])
	sendAll(t, "CONFIG SET maxmemory-policy allkeys-lru", clients[2])
	sendAll(t, "ACL SETUSER default -pexpire", clients...)
	text := bench.Check(t, cli.ExitOK, "verdict: clean", onNodes(shortRun, urls...)...)
	for _, want := range []string{"noeviction", "some calls may fail"} {
		if strings.Count(text, want) != 1 {
			t.Errorf("want one warning with %q: %s", want, text)
		}
	}
}
