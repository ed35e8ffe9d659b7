package main

import (
	"os/exec"
	"testing"
)

func TestSummaryHasOneLineForDeliberateSkipsAndOnePerPrerequisite(t *testing.T) {
	r, out := newRunner()
	r.omit("the server matrix")
	r.lack("no Docker: install it", exec.ErrNotFound)
	r.lack("no race detector: install a C compiler", exec.ErrNotFound)
	r.add("quick", &packageResult{dir: "./a", skipped: map[string]string{
		"TestA": "slow", "TestB": "slow: waits for a timeout", "TestC": "no Docker: no socket", "TestD": "no PostgreSQL: no initdb",
	}})
	r.add("quick", &packageResult{dir: "./b", skipped: map[string]string{
		"TestA": "depends on timing", "TestB": "slowlog is disabled", "TestC": "no Docker: exit status 1", "TestD": "no PostgreSQL: no initdb",
	}})
	r.summarize(false)
	wantOutput(t, out, `Skipped:
  by design: 3 tests and subtests, the server matrix
  no race detector: install a C compiler
  2 in ./a, ./b: no Docker: install it
  2 in ./a, ./b: no PostgreSQL: no initdb
  1 in ./b: slowlog is disabled

`)
}
