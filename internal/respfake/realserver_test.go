package respfake

import (
	"context"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/redisproc"
)

const hangDeadline = 30 * time.Second

// startReal starts a redis-server of this kind and returns its address and a
// connection that may do everything.
func startReal(t *testing.T, kind string) (addr string, admin *wire) {
	t.Helper()
	redisproc.Require(t)
	ctx, cancel := context.WithTimeout(t.Context(), hangDeadline)
	defer cancel()
	server, err := redisproc.Start(ctx, redisproc.Options{Cluster: kind == "cluster"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	addr = server.Addr()
	admin = dialReal(t, addr)
	switch kind {
	case "users":
		// Before version 7.0 a subcommand can be allowed, but not denied.
		admin.want(t, "ACL SETUSER bob on >pw ~* +@all -client +client|id +client|getname +client|setname -info -eval -del", "+OK")
		admin.want(t, "CONFIG SET requirepass sec", "+OK")
	case "cluster":
		slots := []string{"CLUSTER", "ADDSLOTS"}
		for slot := range 16384 {
			slots = append(slots, strconv.Itoa(slot))
		}
		if got := admin.askArgs(t, slots...); got != "+OK" {
			t.Fatal(got)
		}
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for end := time.Now().Add(hangDeadline); !strings.Contains(admin.ask(t, "CLUSTER INFO"), "cluster_state:ok"); <-tick.C {
			if time.Now().After(end) {
				t.Fatal("the cluster does not come up")
			}
		}
	}
	return addr, admin
}

func dialReal(t *testing.T, addr string) *wire {
	t.Helper()
	c, err := new(net.Dialer).DialContext(context.Background(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(hangDeadline))
	return newWire(c)
}
