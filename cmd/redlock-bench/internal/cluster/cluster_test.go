package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

func TestCheckUsableRejectsExistingKeys(t *testing.T) {
	err := CheckUsable([]NodeState{{URL: "redis://a"}, {URL: "redis://b", Keys: []string{"redlock-bench:{1}:k"}}})
	if err == nil || !strings.Contains(err.Error(), `redis://b already has key "redlock-bench:{1}:k" under this run's prefix`) {
		t.Errorf("error %v", err)
	}
}

func TestRunNeedsAMajorityOfNodes(t *testing.T) {
	down := NodeState{URL: "redis://c", Err: errors.New("connection refused")}
	if err := CheckUsable([]NodeState{{}, {}, down}); err != nil {
		t.Errorf("two of three: %v", err)
	}
	err := CheckUsable([]NodeState{{}, down, down})
	if err == nil || !strings.Contains(err.Error(), "1 of 3 nodes reachable, need 2\nredis://c: connection refused") {
		t.Errorf("one of three: %v", err)
	}
}

func TestFailedStartStopsEarlierNodes(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("requires a shell")
	}
	redisproc.Require(t)
	server, err := redisproc.Find()
	if err != nil {
		t.Fatal(err)
	}
	// The script deletes itself, so the second node cannot start.
	script := filepath.Join(t.TempDir(), "server")
	if err := os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nrm \"$0\"\nexec %q \"$@\"\n", server), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("REDIS_SERVER", script)
	c, err := Start(t.Context(), cli.NodeSet{Kind: cli.KindSpawn, Count: 2}, false)
	if err == nil || !strings.Contains(err.Error(), "node 2 of 2") {
		t.Fatalf("error %v, want one about node 2 of 2", err)
	}
	first, err := NewClient("redis://"+c.Nodes[0].Addr(), redisaddr.Certificates{})
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if first.Ping(t.Context()).Err() == nil {
		c.Nodes[0].Close(t.Context())
		t.Error("node 1 is still running")
	}
}
