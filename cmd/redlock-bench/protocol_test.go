package main

import (
	"slices"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestRunDefaultsToRESP2(t *testing.T) {
	server := redisproc.StartForTest(t, redisproc.Options{})
	proxy := redisproc.ProxyForTest(t, server.Addr())
	for option, want := range map[string]string{"": "2", "&protocol=3": "3"} {
		nodes := "redis://" + proxy.Addr() + "?dial_timeout=1m" + option
		proxy.Record()
		bench.Check(t, cli.ExitOK, "", "run", "-best-effort", "-ttl", "30s", "-n", "1", "-c", "1", "-nodes", nodes)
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
