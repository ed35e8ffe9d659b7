package released

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
	"github.com/quorumlock/quorumlock/test/released/past"
	"github.com/quorumlock/quorumlock/test/released/scene"
)

// firstFormat gives the format that introduced each kind of fixture.
var firstFormat = map[string]int{
	"marker": 3, "readers": 3, "queue": 3, "reservation": 3, "slots": 3, "hold": 3,
	"job": 4, "braces": 4, "shards": 4,
	"tx": 5, "advisory": 5, "keyless": 5,
	"tx-marked": 6,
	"claim":     7,
	"path":      8,
	"duration":  9,
	"submit":    10,
}

// forEachStored runs f as a subtest for each format that has a fixture of the given kind,
// on servers that hold it. They vote at once, unless the fixture's own markers are the subject.
// args are the servers' arguments.
func forEachStored(t *testing.T, kind string, f func(t *testing.T, format past.Format, urls []string), args ...string) {
	redisproc.Require(t)
	t.Parallel()
	forEachSince(t, firstFormat[kind], func(t *testing.T, format past.Format) {
		if scene.ClusterURLs[kind] != nil {
			f(t, format, restoreKind(t, format, kind, []string{scene.PlainURL(startCluster(t))}))
			return
		}
		urls := restoreKind(t, format, kind, startNodes(t, 3, args...))
		if kind != "marker" {
			mark(t, urls, scene.Prefix)
		}
		f(t, format, urls)
	})
}

// dial returns a Locker that is open until the test ends.
func dial(t *testing.T, urls []string, cfg redlock.Config) *redlock.Locker {
	t.Helper()
	locker, err := redlock.Dial(urls, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { locker.Close(context.WithoutCancel(t.Context())) })
	return locker
}

// expireKeys deletes the keys that match scene.Prefix+pattern, as their expiry would.
// Every node must have one.
func expireKeys(t *testing.T, urls []string, pattern string) {
	t.Helper()
	for _, url := range urls {
		node := newClient(t, url)
		if err := node.Del(t.Context(), node.Keys(t.Context(), scene.Prefix+pattern).Val()...).Err(); err != nil {
			t.Fatalf("deleting %s: %v", pattern, err)
		}
	}
}

// guarded returns a context that ends a wait that would otherwise hang.
func guarded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// checkHeld checks that try, a Try method of a Locker, finds key held.
func checkHeld(t *testing.T, caller string, try func(context.Context, string) (*redlock.Lease, error), key string) {
	t.Helper()
	if _, err := try(t.Context(), key); !errors.Is(err, redlock.ErrHeld) {
		t.Fatalf("%s tried %q: got %v, want %v", caller, key, err, redlock.ErrHeld)
	}
}

// The markers name other server processes, as they do after a restart of durable nodes.
func TestStoredMarkersLetNodesVote(t *testing.T) {
	forEachStored(t, "marker", func(t *testing.T, _ past.Format, urls []string) {
		cfg := scene.LockConfig("current")
		if _, err := dial(t, urls, cfg).TryAcquire(t.Context(), "a"); err != nil {
			t.Errorf("TryAcquire with the stored markers: %v", err)
		}
		if _, err := dial(t, urls[:1], cfg).TryAcquire(t.Context(), "b"); !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("TryAcquire on one of the three nodes = %v, want %v", err, redlock.ErrNoQuorum)
		}
		cfg.KeyPrefix = "other:"
		if _, err := dial(t, urls, cfg).TryAcquire(t.Context(), "c"); !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("TryAcquire without markers = %v, want %v", err, redlock.ErrNoQuorum)
		}
	}, durable...)
}

func TestStoredReadersExcludeOnlyWriters(t *testing.T) {
	forEachStored(t, "readers", func(t *testing.T, _ past.Format, urls []string) {
		cfg := scene.LockConfig("current")
		fair := dial(t, urls, cfg)
		cfg.Fair = false
		checkHeld(t, "a writer without Fair", dial(t, urls, cfg).TryAcquire, scene.Read)
		checkHeld(t, "a writer", fair.TryAcquire, scene.Read)
		lease, err := fair.TryAcquireShared(t.Context(), scene.Read)
		if err != nil {
			t.Fatalf("joining the stored readers: %v", err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		checkHeld(t, "a writer after the new reader", fair.TryAcquire, scene.Read)
		expireKeys(t, urls, scene.Read)
		if _, err := fair.Acquire(guarded(t), scene.Read); err != nil {
			t.Errorf("Acquire after the readers expired: %v", err)
		}
	})
}

func TestStoredWriterHoldsUpLaterReaders(t *testing.T) {
	forEachStored(t, "queue", func(t *testing.T, _ past.Format, urls []string) {
		locker := dial(t, urls, scene.LockConfig("current"))
		checkHeld(t, "a reader", locker.TryAcquireShared, scene.Read)
		expireKeys(t, urls, scene.Read+":queue:*")
		if _, err := locker.TryAcquireShared(t.Context(), scene.Read); err != nil {
			t.Errorf("TryAcquireShared after the queue expired: %v", err)
		}
	})
}

// A storedWaiter stands in for the process that waits for scene.Queued in the fixtures.
type storedWaiter struct {
	id            string
	subscriptions []*redis.PubSub
}

// queueKey is the key of the queue of scene.Queued.
const queueKey = scene.Prefix + scene.Queued + ":queue:{" + scene.Prefix + scene.Queued + "}"

// subscribeAsWaiter subscribes to the stored waiter's channel on each node.
func subscribeAsWaiter(t *testing.T, urls []string) (w storedWaiter) {
	t.Helper()
	for _, url := range urls {
		node := newClient(t, url)
		queue := node.Get(t.Context(), queueKey).Val()
		m := regexp.MustCompile(`((quorumlock:\w+)\.\d+) ` + scene.Waiter).FindStringSubmatch(queue)
		if m == nil {
			t.Fatalf("no waiter in the stored queue %q", queue)
		}
		subscription := node.Subscribe(t.Context(), m[2])
		t.Cleanup(func() { subscription.Close() })
		if _, err := subscription.Receive(guarded(t)); err != nil {
			t.Fatal(err)
		}
		w.id, w.subscriptions = m[1], append(w.subscriptions, subscription)
	}
	return w
}

// checkNotified checks that every node tells w that it is its turn.
func (w storedWaiter) checkNotified(t *testing.T) {
	t.Helper()
	for i, subscription := range w.subscriptions {
		if m, err := subscription.ReceiveMessage(guarded(t)); err != nil || m.Payload != w.id {
			t.Fatalf("node %d sent the stored waiter %v, %v, want %q", i+1, m, err, w.id)
		}
	}
}

// The new waiter's clock is 50 years behind, so only the stored queue puts it second.
// It keeps the lock, so the stored waiter is notified before that or never.
func TestStoredWaiterStaysFirst(t *testing.T) {
	forEachStored(t, "queue", func(t *testing.T, _ past.Format, urls []string) {
		first := subscribeAsWaiter(t, urls)
		late := accurateClock()
		cfg := scene.LockConfig("latecomer")
		cfg.Clock = late
		locker := dial(t, urls, cfg)
		setBack(t, late, locker)
		acquired := make(chan error, 1)
		go func() {
			_, err := locker.Acquire(t.Context(), scene.Queued)
			acquired <- err
		}()
		for _, url := range urls {
			node, queue := newClient(t, url), ""
			if !poll.BecomesTrue(func() bool {
				queue = node.Get(t.Context(), queueKey).Val()
				return strings.Contains(queue, cfg.Name)
			}) || !regexp.MustCompile("(?s)"+scene.Waiter+".*"+cfg.Name).MatchString(queue) {
				t.Fatalf("queue = %q, want the new waiter behind the stored one", queue)
			}
		}
		expireKeys(t, urls, scene.Queued)
		first.checkNotified(t)
		select {
		case err := <-acquired:
			if err != nil {
				t.Error(err)
			}
		case <-guarded(t).Done():
			t.Error("the new waiter got no turn after the stored one missed its own")
		}
	})
}

// A release looks at the queue only if the stored flag key says that there are waiters.
func TestReleaseNotifiesStoredWaiter(t *testing.T) {
	forEachStored(t, "queue", func(t *testing.T, format past.Format, urls []string) {
		first := subscribeAsWaiter(t, urls)
		var leases map[string]scene.Lease
		if err := json.Unmarshal([]byte(readFile(t, storedFile(format, "queue.json"))), &leases); err != nil {
			t.Fatal(err)
		}
		lease, err := dial(t, urls, scene.LockConfig("current")).TakeOver(t.Context(), scene.Queued, leases[scene.Queued].HandOver)
		if err != nil {
			t.Fatal(err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		first.checkNotified(t)
	})
}

func TestStoredReservationLastsAsLongAsItsWaiter(t *testing.T) {
	forEachStored(t, "reservation", func(t *testing.T, _ past.Format, urls []string) {
		cfg := scene.LockConfig("current")
		fair := dial(t, urls, cfg)
		cfg.Fair = false
		checkHeld(t, "a writer without Fair", dial(t, urls, cfg).TryAcquire, scene.Queued)
		checkHeld(t, "a writer", fair.TryAcquire, scene.Queued)
		checkHeld(t, "a reader", fair.TryAcquireShared, scene.Queued)
		// The reservation stays for an hour, unless the client recognizes it.
		expireKeys(t, urls, scene.Queued+":queue:*")
		if _, err := fair.Acquire(guarded(t), scene.Queued); err != nil {
			t.Errorf("Acquire after the waiter expired: %v", err)
		}
	})
}

func TestStoredSlotsCount(t *testing.T) {
	forEachStored(t, "slots", func(t *testing.T, _ past.Format, urls []string) {
		locker := dial(t, urls, scene.LockConfig("current"))
		if _, err := locker.TryAcquireSlot(t.Context(), scene.Semaphore, scene.Slots); err != nil {
			t.Fatalf("acquiring the last slot: %v", err)
		}
		if _, err := locker.TryAcquireSlot(t.Context(), scene.Semaphore, scene.Slots); !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("TryAcquireSlot on the full semaphore = %v, want %v", err, redlock.ErrHeld)
		}
	})
}

func TestOnceSkipsStoredHold(t *testing.T) {
	forEachStored(t, "hold", func(t *testing.T, _ past.Format, urls []string) {
		locker, runs := dial(t, urls, scene.LockConfig("current")), 0
		once := func() error {
			return jobs.Once(t.Context(), locker, scene.Job, scene.TTL, func(context.Context, *redlock.Lease) error {
				runs++
				return nil
			})
		}
		if err := once(); !errors.Is(err, jobs.ErrSkipped) || runs != 0 {
			t.Fatalf("Once = %v after %d runs, want %v and none", err, runs, jobs.ErrSkipped)
		}
		expireKeys(t, urls, scene.Job+"*")
		if err := once(); err != nil || runs != 1 {
			t.Errorf("Once after the hold expired = %v after %d runs, want nil and one", err, runs)
		}
	})
}

// A record's age follows from its TTL.
func TestStoredJobRecordsSkipRunsUntilTheyAge(t *testing.T) {
	forEachStored(t, "job", func(t *testing.T, _ past.Format, urls []string) {
		locker := dial(t, urls, scene.LockConfig("current"))
		ran := errors.New("the job ran") // a success would replace the stored one
		job := func(context.Context, *redlock.Lease) error { return ran }
		once := func(hold time.Duration) error { return jobs.Once(t.Context(), locker, scene.Daily, hold, job) }
		ensure := func(period time.Duration) error { return jobs.Ensure(guarded(t), locker, scene.Daily, period, job) }
		expireKeys(t, urls, scene.Daily+":hold")
		ageRecord(t, urls, "start", 23*time.Hour)
		ageRecord(t, urls, "success", 11*time.Hour)
		for name, err := range map[string]error{"Once": once(scene.Day), "Ensure": ensure(13 * time.Hour)} {
			if !errors.Is(err, jobs.ErrSkipped) || !strings.Contains(err.Error(), scene.Holder) {
				t.Fatalf("%s = %v, want a skip that names %q", name, err, scene.Holder)
			}
		}
		if err := once(time.Second); !errors.Is(err, redlock.ErrInvalid) {
			t.Errorf("Once with a shorter hold than the stored one = %v, want %v", err, redlock.ErrInvalid)
		}
		ageRecord(t, urls, "start", 90*time.Minute)
		if err := once(time.Second); !errors.Is(err, ran) {
			t.Errorf("Once after the stored hold = %v, want the job's error", err)
		}
		if err := ensure(10 * time.Hour); !errors.Is(err, ran) {
			t.Errorf("Ensure with a period below the stored success's age = %v, want the job's error", err)
		}
	})
}

// Only its age and its duration together make the job due.
func TestStoredSuccessCountsFromItsStart(t *testing.T) {
	redisproc.Require(t)
	t.Parallel()
	forEachSince(t, firstFormat["duration"], func(t *testing.T, format past.Format) {
		urls := restoreKind(t, format, "job", startNodes(t, 3))
		mark(t, urls, scene.Prefix)
		locker := dial(t, urls, scene.LockConfig("current"))
		ageRecord(t, urls, "success", scene.JobTime)
		err := jobs.Ensure(guarded(t), locker, scene.Daily, scene.JobTime*3/2, func(context.Context, *redlock.Lease) error { return nil })
		if err != nil {
			t.Errorf("Ensure = %v, want a run", err)
		}
	})
}

// ageRecord makes the stored job's record of a start or success older.
func ageRecord(t *testing.T, urls []string, record string, by time.Duration) {
	t.Helper()
	for _, url := range urls {
		node, key := newClient(t, url), scene.Prefix+scene.Daily+":quorumlock:"+record
		if ok, err := node.PExpire(t.Context(), key, node.PTTL(t.Context(), key).Val()-by).Result(); !ok {
			t.Fatalf("aging %s: %v", key, err)
		}
	}
}

func TestStoredKeysWithBracesKeepCountersAndQueues(t *testing.T) {
	forEachStored(t, "braces", func(t *testing.T, _ past.Format, urls []string) {
		checkBracedKeys(t, urls, urls, scene.LockConfig("current"))
	})
}

func TestStoredShardsKeepMarkersLocksCountersAndQueues(t *testing.T) {
	redisproc.RequireStrict(t)
	forEachStored(t, "shards", func(t *testing.T, _ past.Format, urls []string) {
		cfg := scene.LockConfig("current")
		// A shard trusts only a marker of its own server process.
		node := newClient(t, urls[0])
		runID := node.InfoMap(t.Context(), "server").Item("Server", "run_id")
		for _, key := range node.Keys(t.Context(), "*:marker").Val() {
			marker := regexp.MustCompile(`[0-9a-f]{40}`).ReplaceAllString(node.Get(t.Context(), key).Val(), runID)
			if err := node.Set(t.Context(), key, marker, redis.KeepTTL).Err(); err != nil {
				t.Fatal(err)
			}
		}
		checkBracedKeys(t, urls, []string{scene.ShardURL(strings.TrimPrefix(urls[0], "redis://"))}, cfg)
	})
}

func TestStoredShardMarkersStopPlainClients(t *testing.T) {
	redisproc.RequireStrict(t)
	forEachStored(t, "shards", func(t *testing.T, _ past.Format, urls []string) {
		checkRefused(t, dial(t, urls, scene.LockConfig("current")), "cluster clients use this Cluster")
	})
}

func TestStoredClaimStopsOnlyClusterClients(t *testing.T) {
	redisproc.RequireStrict(t)
	forEachStored(t, "claim", func(t *testing.T, _ past.Format, urls []string) {
		cfg := scene.LockConfig("current")
		shards := scene.ShardURL(strings.TrimPrefix(urls[0], "redis://"))
		checkRefused(t, dial(t, []string{shards}, cfg), "plain clients use this Cluster")
		if _, err := dial(t, mark(t, urls, scene.Prefix), cfg).Acquire(guarded(t), "a"); err != nil {
			t.Errorf("Acquire by a plain client: %v", err)
		}
	})
}

// checkRefused checks that locker has no quorum, for the given reason.
func checkRefused(t *testing.T, locker *redlock.Locker, reason string) {
	t.Helper()
	if _, err := locker.TryAcquire(t.Context(), "a"); !errors.Is(err, redlock.ErrNoQuorum) || !strings.Contains(err.Error(), reason) {
		t.Errorf("TryAcquire = %v, want %v because %s", err, redlock.ErrNoQuorum, reason)
	}
}

// checkBracedKeys checks the fixture of scene.BracedKeys on servers, through a Locker for nodes.
func checkBracedKeys(t *testing.T, servers, nodes []string, cfg redlock.Config) {
	// change calls f for each stored key whose value matches pattern.
	change := func(pattern string, f func(c *redis.Client, key string) error) {
		for _, url := range servers {
			c := newClient(t, url)
			for _, key := range c.Keys(t.Context(), "*").Val() {
				if regexp.MustCompile(pattern).MatchString(c.Get(t.Context(), key).Val()) {
					if err := f(c, key); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
	}
	expire := func(c *redis.Client, key string) error { return c.Del(t.Context(), key).Err() }
	const ahead = 8e15 // far beyond any clock, so that only a stored counter can give it
	change(`^\d{16}$`, func(c *redis.Client, key string) error { return c.Set(t.Context(), key, int64(ahead), time.Hour).Err() })

	cfg.Fenced = true
	locker := dial(t, nodes, cfg)
	for _, key := range scene.BracedKeys {
		checkHeld(t, "a reader behind the stored writer", locker.TryAcquireShared, key)
	}
	change(scene.Waiter, expire)
	for _, key := range scene.BracedKeys {
		checkHeld(t, "a writer beside the stored reader", locker.TryAcquire, key)
	}
	change(scene.Holder, expire)
	for _, key := range scene.BracedKeys {
		if lease, err := locker.Acquire(guarded(t), key); err != nil || lease.Fence() <= fence.Token(ahead) {
			t.Errorf("Acquire(%q) = fencing token %d, %v; want more than the stored counter", key, lease.Fence(), err)
		}
	}
}

func TestStoredSubmissionsRejectDuplicates(t *testing.T) {
	forEachStored(t, "submit", func(t *testing.T, _ past.Format, urls []string) {
		locker := dial(t, urls, scene.LockConfig("now"))
		for _, target := range scene.Submissions {
			if status, err := scene.Submit(locker, target, func() {}); status != http.StatusTooManyRequests {
				t.Errorf("POST %s: got %d, %v, want 429", target, status, err)
			}
		}
	})
}
