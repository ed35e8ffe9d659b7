//go:build unix

package main

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/internal/cli/clitest"
)

// The tests of redlock-bench cover the other commands, which the programs share.
func TestExecUsesTLSSettings(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	clitest.ForEachTLSKind(t, func(t *testing.T, kind string) {
		h := newHost(t)
		n := clitest.StartTLS(t, kind)
		common := fmt.Sprintf("-max-ttl 1h -prefix '{locks}:' -nodes '%s'", n.URL)
		exec := func(flags string) string { return "redlock exec " + common + flags + " k -- echo ran" }
		h.check("redlock init -unused "+common+" -cacert "+n.CACert, 0, "locks can be acquired")

		h.check(exec(""), exitNoQuorum, "-cacert")
		h.check(exec(" -wait 1m -cacert "+n.CACert), 0, "ran")
		h.check("cat "+n.CACert+" | "+exec(" -wait 1m -cacert /dev/stdin"), 0, "ran")
		h.check(exec("'&skip_verify=true' -wait 1m"), 0, "ran")
		if runtime.GOOS != "darwin" {
			h.check("SSL_CERT_FILE="+n.CACert+" "+exec(" -wait 1m"), 0, "ran")
		}

		n.RequireClientCertificates(t)
		h.check(exec(" -cacert "+n.CACert), exitNoQuorum, "-cert and -key")
		h.check(exec(" -wait 1m "+strings.Join(n.Flags(), " ")), 0, "ran")
		h.check(exec(" -cert "+n.Cert), cli.ExitUsage, "add -key")
		h.check(exec(" -cacert /dev/zero"), cli.ExitUsage, "too large")
		h.check("redlock exec k -cacert "+n.CACert+" -- echo ran", cli.ExitUsage, "no node uses TLS")
	})
}

func TestExecOnShards(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	h := newHost(t)
	n := clitest.StartTLS(t, "cluster")
	flags := fmt.Sprintf(" -max-ttl 1h -cacert %s -nodes '%s&shards=3' ", n.CACert, n.URL)
	exec := "redlock exec" + flags
	h.check("redlock init -unused"+flags, 0, "3 of 3 nodes vote now")
	h.check(exec+"-wait 1m nightly -- redlock locks -cacert "+n.CACert+" -nodes '"+n.URL+"&shards=3'", 0, "nightly")
	h.check(exec+"-wait 1m k -- "+exec+"-E 42 k -- true", 42, `"k": held by`)
	h.check(exec+"-prefix '{locks}:' k -- true", cli.ExitUsage, "remove the braces")
}
