package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestCommandsAllowUnidentifiedNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	clients, urls := redisproc.StartRedis(t)
	if err := clients[0].Do(t.Context(), "acl", "setuser", "default", "-info").Err(); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		line          string
		without, with int // exit statuses
		want          string
	}{
		{"doctor -node-timeout 5s", cli.ExitProblems, cli.ExitWarnings, "1 of 1 nodes may vote"},
		{"run -n 4 -c 1 -ttl 2s", cli.ExitFailure, cli.ExitOK, "verdict: clean"},
	} {
		args := append(strings.Fields(test.line), "-nodes", urls[0]+"?dial_timeout=1m", "-json", "-")
		if text := bench.Check(t, test.without, "NOPERM", args...); strings.Contains(text, "allow_unidentified") {
			t.Errorf("%s reports a flag that was not given: %s", test.line, text)
		}
		text := bench.Check(t, test.with, test.want, append(args, "-allow-unidentified")...)
		if !strings.Contains(text, `"allow_unidentified": true`) || !strings.Contains(text, ", unidentified nodes allowed") {
			t.Errorf("%s does not report the flag: %s", test.line, text)
		}
		if !strings.Contains(text, "may go undetected") {
			t.Errorf("%s does not warn of restarts: %s", test.line, text)
		}
	}
	compare := strings.Fields("compare -modes uncontended -with quorumlock -c 1 -reps 1 -d 500ms -json - -nodes " + urls[0])
	bench.Check(t, cli.ExitFailure, "-allow-unidentified", compare...)
	for flag, field := range map[string]string{"-allow-unidentified": "allow_unidentified", "-best-effort": "best_effort"} {
		text := bench.Check(t, cli.ExitOK, `"`+field+`": true`, append(compare, flag)...)
		if !regexp.MustCompile(`"cycles": [1-9]`).MatchString(text) {
			t.Errorf("compare %s acquired no lock: %s", flag, text)
		}
	}
}
