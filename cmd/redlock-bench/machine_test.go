package main

import (
	"runtime/debug"
	"strings"
	"testing"
)

func TestCommitIsKnownFromTheBuild(t *testing.T) {
	for _, test := range []struct {
		version, revision, modified, want string
	}{
		{"(devel)", "", "", ""},
		{"(devel)", "abc", "false", "abc"},
		{"v0.1.0", "abc", "true", "abc, with changes"},
		{"v0.0.0-20261221151911-3989cdc9e824", "", "", "3989cdc9e824"},
		{"v0.1.1-0.20261221151911-3989cdc9e824+dirty", "", "", "3989cdc9e824"},
		{"v0.1.0", "", "", ""},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: test.version}}
		if test.revision != "" {
			info.Settings = []debug.BuildSetting{{Key: "vcs.revision", Value: test.revision}, {Key: "vcs.modified", Value: test.modified}}
		}
		if got := commitOf(info); got != test.want {
			t.Errorf("%+v: %q", test, got)
		}
	}
}

func TestNodesAtADistance(t *testing.T) {
	stdout, stderr, status := outcome(strings.Fields("-nodes embedded:3 -n 8 -c 2 -rtt 30ms,31ms -busy 3")...)
	if status != ExitOK || !strings.Contains(stdout, "round trips take 30ms longer") || !strings.Contains(stdout, "busy key: tried ") {
		t.Errorf("exit status %d\n%s%s", status, stdout, stderr)
	}
}
