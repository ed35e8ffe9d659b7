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

// ClusterModeOptions returns options for a server in cluster mode. The cluster bus port
// defaults to the client port plus 10,000, which may be out of range. It is not
// configurable before Redis 7, so older servers get a low enough client port.
func ClusterModeOptions(tb TB) Options {
	tb.Helper()
	o := Options{Args: []string{"--cluster-enabled", "yes"}}
	for range 1000 {
		port, ok := FreePort("127.0.0.1")
		n, err := strconv.Atoi(port)
		switch {
		case !ok || err != nil:
			tb.Fatalf("no free port")
		case MajorVersion(tb) >= 7:
			o.Args = append(o.Args, "--cluster-port", port)
			return o
		case n <= 55535:
			o.Port = n
			return o
		}
	}
	tb.Fatalf("no free port is low enough to allow a cluster bus port")
	return o
}
