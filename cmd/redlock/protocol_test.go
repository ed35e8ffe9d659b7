package main

import (
	"slices"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestCommandsDefaultToRESP2(t *testing.T) {
	server := redisproc.StartForTest(t, redisproc.Options{})
	proxy := redisproc.ProxyForTest(t, server.Addr())
	for option, want := range map[string]string{"": "2", "&protocol=3": "3"} {
		nodes := "redis://" + proxy.Addr() + "?dial_timeout=1m" + option
		proxy.Record()
		server.Do("set", "k", "0b6a2b5e-58a1-4a0c-9d0c-6f3b3b1a2c4d", "ex", 3600)
		inProcess.Check(t, cli.ExitOK, "1 of 1", "locks", "-nodes", nodes)
		inProcess.Check(t, cli.ExitOK, "freed on 1 of 1", "free", "-yes", "k", "-nodes", nodes)
		inProcess.Check(t, cli.ExitFailure, "not held", "free", "-yes", "k", "-nodes", nodes)
		var versions []string
		for _, r := range proxy.Recorded() {
			if r.Name() == "hello" {
				versions = append(versions, r.Words[1])
			}
		}
		versions = slices.Compact(versions)
		if !slices.Equal(versions, []string{want}) {
			t.Errorf("%s: got HELLO with %q, want only %s", nodes, versions, want)
		}
	}
}
