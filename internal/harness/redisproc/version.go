package redisproc

import (
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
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

// readVersion returns the major, minor and patch version of a server executable. For Valkey,
// it returns that of the Redis with which Valkey is compatible.
func readVersion(binary string) ([]int, error) {
	out, err := exec.Command(binary, "--version").Output() // Redis server v=6.0.16 sha=…
	if err != nil {
		return nil, fmt.Errorf("%s --version: %w", binary, err)
	}
	if !strings.HasPrefix(string(out), "Redis") {
		return []int{7, 2, 4}, nil
	}
	_, text, _ := strings.Cut(string(out), " v=")
	v := make([]int, 3)
	if _, err := fmt.Sscanf(text, "%d.%d.%d", &v[0], &v[1], &v[2]); err != nil {
		return nil, fmt.Errorf("cannot parse the version of %s: %s", binary, out)
	}
	return v, nil
}

// IsBefore calls [Require], and reports whether the server is older than the given version of
// Redis, such as 7 or 6, 2, 7. Valkey counts as Redis 7.2.
func IsBefore(tb proc.TB, version ...int) bool {
	tb.Helper()
	Require(tb)
	binary, _ := Find()
	found, err := readVersion(binary)
	if err != nil {
		tb.Fatalf("%v", err)
	}
	return slices.Compare(found, version) < 0
}

// RequireStrict is like [Require], but also skips the test if the server is too old for
// Config.Strict, and so for Sentinel and Cluster.
func RequireStrict(tb proc.TB) {
	tb.Helper()
	if IsBefore(tb, 6, 2, 7) {
		tb.Skipf("needs Redis 6.2.7 or later")
	}
}

// busArguments returns the arguments that allow a cluster bus without TLS. Redis needs them
// since 8.12, whose release candidates have the version 8.11, and older servers reject them.
func busArguments(binary string) []string {
	version, _ := readVersion(binary) // if the executable is broken, its start will say why
	if slices.Compare(version, []int{8, 11}) < 0 {
		return nil
	}
	return []string{"--cluster-bus-port-protected-mode", "no"}
}

// ClusterModeOptions returns options for a server in cluster mode. From Redis 7, the
// setting cluster-port names the port of its bus.
func ClusterModeOptions(tb proc.TB) Options {
	tb.Helper()
	if IsBefore(tb, 7) {
		return Options{Cluster: true}
	}
	port, ok := FreePort("127.0.0.1")
	if !ok {
		tb.Fatalf("no free port")
	}
	return Options{Args: []string{"--cluster-enabled", "yes", "--cluster-port", port}}
}
