package redisaddr

import (
	"cmp"
	"net"
	"strings"
)

// ResolveMember returns a dialable host:port for a cluster member that the server at
// replied has reported as addr. An empty host in addr means the host that replied,
// and an IPv6 host may lack brackets.
func ResolveMember(addr, replied string) string {
	i := max(0, strings.LastIndexByte(addr, ':'))
	host, _, _ := net.SplitHostPort(replied)
	return net.JoinHostPort(cmp.Or(strings.Trim(addr[:i], "[]"), host), strings.TrimPrefix(addr[i:], ":"))
}
