package redisproc

import (
	"net"
	"os/exec"
	"strconv"
	"strings"
)

// FreePort returns a currently unused TCP port on host. It does not reserve the
// port.
func FreePort(host string) (port string, ok bool) {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return "", false
	}
	defer l.Close()
	_, port, err = net.SplitHostPort(l.Addr().String())
	return port, err == nil
}

// MajorVersion returns the major version of the server binary that tests use.
// It returns 7 for Valkey, which is compatible with Redis 7.2.
func MajorVersion(tb TB) int {
	tb.Helper()
	Require(tb)
	binary, err := Find()
	if err != nil {
		tb.Fatalf("%v", err)
	}
	out, err := exec.Command(binary, "--version").Output() // Redis server v=6.0.16 sha=…
	if err != nil {
		tb.Fatalf("%v", err)
	}
	if !strings.HasPrefix(string(out), "Redis") {
		return 7
	}
	_, version, _ := strings.Cut(string(out), "v=")
	major, _, _ := strings.Cut(version, ".")
	n, err := strconv.Atoi(major)
	if err != nil {
		tb.Fatalf("cannot parse the version of %s: %s", binary, out)
	}
	return n
}

// ClusterModeOptions returns options for a server in cluster mode. From Redis 7, the
// setting cluster-port names the port of its bus.
func ClusterModeOptions(tb TB) Options {
	tb.Helper()
	if MajorVersion(tb) < 7 {
		return Options{Cluster: true}
	}
	port, ok := FreePort("127.0.0.1")
	if !ok {
		tb.Fatalf("no free port")
	}
	return Options{Args: []string{"--cluster-enabled", "yes", "--cluster-port", port}}
}
