package redisproc

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestClusterMovesSlotAndFailsOver(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]ClusterOptions{"default": {}, "secured": {TLS: true, Password: "p"}} {
		t.Run(name, func(t *testing.T) {
			const key = "{locks}:counter"
			ctx := groupContext(t)
			began := time.Now()
			c, err := StartCluster(ctx, o)
			must(t, err)
			defer c.Close()
			t.Logf("start-up took %v", time.Since(began))
			for _, s := range c.Members() {
				must(t, checkState(ctx, s))
			}
			from, err := c.Master(ctx, key)
			must(t, err)
			if o.TLS {
				checkSecured(ctx, t, from, c.TLSConfig())
			}
			to := c.Members()[0]
			if to == from {
				to = c.Members()[1]
			}
			if err := c.MoveSlot(ctx, key, c.Members()[c.shards]); err == nil {
				t.Error("moved a slot to a replica")
			}

			const others = 250 // several batches
			fill := []string{"MSET", key, "0"}
			for i := range others {
				fill = append(fill, fmt.Sprint(key, i), "v")
			}
			mustDo(ctx, t, from, fill...)
			stop := increment(ctx, key, from, to)
			began = time.Now()
			err = c.MoveSlot(ctx, key, to)
			t.Logf("migration took %v", time.Since(began))
			count, writeErr := stop()
			must(t, errors.Join(err, writeErr))
			if got := mustDo(ctx, t, to, "DBSIZE").text; got != strconv.Itoa(others+1) {
				t.Errorf("the destination has %s keys, want %d", got, others+1)
			}

			replicas, err := c.Replicas(ctx, to)
			if err != nil || len(replicas) != 1 {
				t.Fatalf("got %d replicas, %v; want 1", len(replicas), err)
			}
			must(t, waitSynced(ctx, to, replicas))
			brief, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
			defer cancel()
			if _, err := c.WaitNewMaster(brief, key, to); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("WaitNewMaster before a failover: %v", err)
			}
			must(t, to.Kill())
			began = time.Now()
			master, err := c.WaitNewMaster(ctx, key, to)
			must(t, err)
			t.Logf("failover took %v", time.Since(began))
			if master != replicas[0] {
				t.Errorf("the new master is %s, want %s", master.Addr(), replicas[0].Addr())
			}
			if got := mustDo(ctx, t, master, "GET", key).text; got != strconv.Itoa(count) {
				t.Errorf("the counter is %s after %d increments", got, count)
			}
		})
	}
}

// increment keeps incrementing key on whichever of two servers accepts it. The
// function stop returns the number of increments, which is at least one.
func increment(ctx context.Context, key string, a, b *Server) (stop func() (int, error)) {
	var stopped atomic.Bool
	count, done := 0, make(chan error, 1)
	go func() {
		for count == 0 || !stopped.Load() {
			_, err := a.do(ctx, "INCR", key)
			switch e, _ := errors.AsType[replyError](err); {
			case err == nil:
				count++
			case strings.HasPrefix(string(e), "MOVED") || strings.HasPrefix(string(e), "ASK"):
				a, b = b, a
			case !strings.HasPrefix(string(e), "CLUSTERDOWN"):
				done <- err
				return
			}
		}
		done <- nil
	}()
	return func() (int, error) {
		stopped.Store(true)
		err := <-done
		return count, err
	}
}
