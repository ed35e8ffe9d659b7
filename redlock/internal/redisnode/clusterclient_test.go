package redisnode

import (
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

func TestMemberAddressIsResolvedAsByClient(t *testing.T) {
	for _, c := range []struct{ addr, replied, want string }{
		{"10.0.0.2:7001", "seed:7000", "10.0.0.2:7001"},
		{":7001", "seed:7000", "seed:7001"},
		{"10.0.0.2:0", "seed:7000", "10.0.0.2:7000"},
		{"127.0.0.1:7001", "seed:7000", "seed:7001"},
		{"::1:7001", "[fd00::1]:7000", "[fd00::1]:7001"},
		{"127.0.0.1:7001", "127.0.0.2:7000", "127.0.0.1:7001"},
		{"127.0.0.1:7001", "LocalHost:7000", "127.0.0.1:7001"},
		{"127.0.0.1:7001", "host.docker.internal:7000", "127.0.0.1:7001"},
	} {
		if got := resolveAsClient(c.addr, c.replied); got != c.want {
			t.Errorf("resolveAsClient(%q, %q) = %q, want %q", c.addr, c.replied, got, c.want)
		}
	}
}

func TestClusterClientWithoutAddressesNamesFix(t *testing.T) {
	c := redis.NewClusterClient(&redis.ClusterOptions{})
	defer c.Close()
	if err := connectBound(t, FromClient(c)); err == nil || !strings.Contains(err.Error(), "ClusterOptions.Addrs") {
		t.Errorf("got %v, want an error that mentions ClusterOptions.Addrs", err)
	}
}
