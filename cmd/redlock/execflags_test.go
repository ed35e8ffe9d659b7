package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

func TestParseExec(t *testing.T) {
	t.Setenv(cli.NodesEnv, "unix:///missing")
	for _, args := range []string{
		"-wait 1m -at-least 2s -max-ttl 5s -prefix p: -fair -fenced -strict -durable k -- ls -wait -- x",
		"--wait=1m --at-least=2s k --max-ttl 5s -prefix p: -fair -fenced -strict -durable -- ls -wait -- x",
	} {
		s, err := parseExec(strings.Fields(args))
		c := s.config
		if err != nil || s.key != "k" || !slices.Equal(s.command, []string{"ls", "-wait", "--", "x"}) ||
			s.wait != time.Minute || s.atLeast != 2*time.Second || c.TTL != 5*time.Second || c.MaxTTL != 5*time.Second ||
			c.KeyPrefix != "p:" || !c.Fair || !c.Fenced || !c.Strict || !c.DurableNodes {
			t.Errorf("%q: got %+v, %v", args, s, err)
		}
	}
}

func TestParseExecPeriodAndWait(t *testing.T) {
	t.Setenv(cli.NodesEnv, "unix:///missing")
	for flags, want := range map[string][2]time.Duration{
		"":                      {0, 0},
		"-every 32d":            {32 * 24 * time.Hour, unlimitedWait},
		"-every 1.5d -wait 0":   {36 * time.Hour, 0},
		"-every 6d23h -wait 1m": {167 * time.Hour, time.Minute},
	} {
		if s, err := parseExec(strings.Fields(flags + " k -- ls")); err != nil || s.every != want[0] || s.wait != want[1] {
			t.Errorf("%q: period %v, wait %v, error %v; want %v", flags, s.every, s.wait, err, want)
		}
	}
}

func TestParseExecRejectsBadArguments(t *testing.T) {
	t.Setenv(cli.NodesEnv, "unix:///missing")
	for args, want := range map[string]string{
		"":                                 "want one KEY, then --",
		"k":                                "want one KEY, then --",
		"k --":                             "want one KEY, then --",
		"-- ls":                            "want one KEY, then --",
		"sh script":                        "want one KEY, then --",
		"k ls -l":                          "want one KEY, then --",
		"redis://:hunter2@h k -- ls":       "want one KEY, then --",
		"-v 1 echo hi":                     "want one KEY, then --",
		"-fair true k -- ls":               "write -fair or -fair=true",
		"k -fair false -- ls":              "write -fair=false",
		"-wait 30 k -- ls":                 "the unit is missing: for seconds, write 30s",
		"-wait -1s k -- ls":                "for flag -wait",
		"-ttl 10ms k -- ls":                "for flag -ttl: want a duration from 100ms",
		"-ttl 1m k -- ls":                  "for flag -ttl: want at most -max-ttl (30s)",
		"-at-least 32d1s k -- ls":          "for flag -at-least: want a duration from 100ms to 32d",
		"-every 99ms k -- ls":              "for flag -every: want a duration from 100ms",
		"-every 1day k -- ls":              "for flag -every: want a duration",
		"-every 1h -at-least 1m k -- ls":   "-at-least and -every cannot be combined",
		"-slots 2 k -shared -- ls":         "-shared and -slots cannot be combined",
		"-slots 0 k -- ls":                 "for flag -slots: want a whole number",
		"-E 256 k -- ls":                   "from 0 to 255",
		"k -exclusive -- ls":               "not defined: -exclusive",
		"-nodes http://:hunter2@h k -- ls": "flag -nodes: ",
		"-nodes u:hunter2@h:1 k -- ls":     "put URLs with a password in REDLOCK_NODES",
		"-nodes redis+cluster://h k -- ls": "requires a hash tag",

		"-nodes redis+cluster://h -best-effort k -- ls": "requires a hash tag",
		"-best-effort -strict k -- ls":                  "-best-effort and -strict cannot be combined",
		"-best-effort -fenced k -- ls":                  "-best-effort and -fenced cannot be combined",
		"-best-effort -durable k -- ls":                 "-best-effort and -durable cannot be combined",
	} {
		if _, err := parseExec(strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: error %v, want %q", args, err, want)
		}
	}
	if _, err := parseExec([]string{"", "--", "ls"}); err == nil || err.Error() != "KEY is empty" {
		t.Errorf("empty key: error %v", err)
	}
}

func TestParseExecAcceptsGroups(t *testing.T) {
	for _, nodes := range []string{"redis+sentinel://h?master_name=m", "redis+cluster://h?shards=3"} {
		if _, err := parseExec([]string{"-nodes", nodes, "k", "--", "ls"}); err != nil {
			t.Errorf("%s: %v", nodes, err)
		}
	}
}

func TestParseExecTakesTrueAsKey(t *testing.T) {
	s, err := parseExec(strings.Fields("-nodes unix:///missing -fair true -- ls"))
	if err != nil || s.key != "true" || !s.config.Fair {
		t.Errorf("got %+v, %v", s, err)
	}
}
