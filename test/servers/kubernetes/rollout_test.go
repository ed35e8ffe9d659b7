package kubernetes

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestEachClientURLReachesOnePod(t *testing.T) {
	urls, port := clientURLs(t, "password"), redisContainer(t).Ports[0]
	if replicas := findObject(t, "StatefulSet", "locks").Spec.Replicas; len(urls) != replicas {
		t.Fatalf("the manual lists %d nodes, want %d", len(urls), replicas)
	}
	for i, u := range urls {
		service := findObject(t, "Service", u.Hostname()).Spec
		want := map[string]any{"statefulset.kubernetes.io/pod-name": fmt.Sprint("locks-", i)}
		if !maps.Equal(service.Selector, want) {
			t.Errorf("%s selects %v, want %v", u.Host, service.Selector, want)
		}
		if p := service.Ports[0]; p.Port != u.Port() || p.TargetPort != port.Name || port.ContainerPort != 6379 {
			t.Errorf("%s has port %+v and the container %+v, want a route to 6379", u.Host, p, port)
		}
	}
}

func TestDrainsEvictOnePodAtATime(t *testing.T) {
	budget := findObject(t, "PodDisruptionBudget", "locks").Spec
	labels := findObject(t, "StatefulSet", "locks").Spec.Template.Metadata.Labels
	if budget.MaxUnavailable != 1 || fmt.Sprint(budget.Selector["matchLabels"]) != fmt.Sprint(labels) {
		t.Errorf("got maxUnavailable %d for %v, want 1 for %v", budget.MaxUnavailable, budget.Selector, labels)
	}
}

// dnsCacheTime is how long CoreDNS, as commonly configured, may return the IP
// address of a deleted pod.
const dnsCacheTime = 30 * time.Second

// readyDelay returns the shortest time from a pod's start until an update or a
// drain may stop the next pod. It ignores minReadySeconds, as drains do.
func readyDelay(t *testing.T) time.Duration {
	t.Helper()
	return time.Duration(redisContainer(t).ReadinessProbe.InitialDelaySeconds) * time.Second
}

// reconnectDelay returns the longest time from a pod's start until clients reach
// it under the name host.
func reconnectDelay(t *testing.T, host string) time.Duration {
	t.Helper()
	// A Service's route to the pod changes within the time that the manual allows.
	delay, err := time.ParseDuration(findInManual(t, `(\d+) s for clients to reach`)[1] + "s")
	if err != nil {
		t.Fatal(err)
	}
	service := findObject(t, "Service", host[strings.LastIndex(host, ".")+1:]).Spec
	if service.ClusterIP == "None" {
		delay = max(delay, dnsCacheTime)
	}
	if !service.PublishNotReadyAddresses {
		delay += readyDelay(t)
	}
	return delay
}

// replacePods replaces a pod for each host, one every spacing, while a client
// with the default settings keeps a lease alive and acquires another key every
// 250 ms. It returns the number of acquires that found no quorum, and whether
// the lease was lost.
func replacePods(t *testing.T, hosts []string, spacing time.Duration) (failed int, lost bool) {
	bubble.Test(t, func(t *testing.T) {
		var nodes []redlock.Node
		for _, host := range hosts {
			nodes = append(nodes, nodetest.New(host))
		}
		locker, err := redlock.New(nodes, redlock.Config{Clock: clock.NewSkewed(1)})
		if err != nil {
			t.Fatal(err)
		}
		defer locker.Close(t.Context())
		held, err := locker.Acquire(t.Context(), "held")
		if err != nil {
			t.Fatal(err)
		}
		held.KeepAlive()

		var pods sync.WaitGroup
		defer pods.Wait()
		for i, n := range nodes {
			pod, unreachable := n.(*nodetest.Node), reconnectDelay(t, hosts[i])
			pods.Go(func() {
				time.Sleep(time.Second + time.Duration(i)*spacing)
				// Dials go to the old IP address and time out.
				pod.Set(func(b *nodetest.Behaviour) { b.Silent = true })
				pod.Restart(false)
				time.Sleep(unreachable)
				pod.Set(func(b *nodetest.Behaviour) { b.Silent = false })
			})
		}
		for end := time.Now().Add(time.Duration(len(hosts)+1) * spacing); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
			switch lease, err := locker.TryAcquire(t.Context(), time.Now().String()); {
			case errors.Is(err, redlock.ErrNoQuorum):
				failed++
			case err != nil:
				t.Fatal(err)
			default:
				lease.Release(t.Context())
			}
		}
		lost = held.Context().Err() != nil
	})
	t.Logf("%s every %v: %d acquires failed, lease lost: %v", hosts, spacing, failed, lost)
	return failed, lost
}

func TestReplacingPodsKeepsLocksAvailable(t *testing.T) {
	var services []string
	for _, u := range clientURLs(t, "password") {
		services = append(services, u.Hostname())
	}
	if failed, lost := replacePods(t, services, readyDelay(t)); failed > 0 || lost {
		t.Errorf("%d acquires failed, lease lost: %v; want neither", failed, lost)
	}
}

// A running client starts a node's quarantine when it reconnects, so stale DNS
// records make the quarantines of two nodes overlap.
func TestReplacingPodsBehindStaleDNSLosesQuorum(t *testing.T) {
	podNames := []string{"locks-0.locks", "locks-1.locks", "locks-2.locks"}
	if failed, _ := replacePods(t, podNames, readyDelay(t)); failed == 0 {
		t.Error("no acquire failed with the manifest's delay")
	}
	if _, lost := replacePods(t, podNames, 33*time.Second); !lost {
		t.Error("the lease survived with a delay that covers only the quarantine")
	}
}
