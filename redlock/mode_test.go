package redlock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/internal/lockaccess"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// defaultQuarantine is the length of a quarantine with the zero Config.
const defaultQuarantine = 32 * time.Second

// An initFunc is Init or InitUnused.
type initFunc func(context.Context, []Node, Config) error

// hasMarker reports whether n stores a marker under the empty prefix.
func hasMarker(n *nodetest.Node) bool {
	value, _ := n.Get(stored.Marker)
	return value != ""
}

// wantQuarantine checks that TryAcquire fails, and that the longest quarantine has about left to run.
// The attempt can fail before every node has answered.
func wantQuarantine(t *testing.T, l *Locker, left time.Duration) {
	t.Helper()
	failure := mustLackQuorum(t, l, "k")
	var got time.Duration
	for _, vote := range failure.Votes {
		got = max(got, vote.Quarantined)
	}
	if (got - left).Abs() > time.Second {
		t.Errorf("got a quarantine of %v, want %v: %v", got, left, failure)
	}
}

func TestZeroConfigQuarantinesFirstUseAndFlush(t *testing.T) {
	for name, open := range map[string]func(*testing.T, *respfake.Server) (*Locker, error){
		"New": func(_ *testing.T, s *respfake.Server) (*Locker, error) {
			return New([]Node{Redis(respOptions(s, 0))}, Config{Clock: NewClock(1)})
		},
		"Open": func(t *testing.T, s *respfake.Server) (*Locker, error) {
			return Open(newRespClient(t, s), Config{Clock: NewClock(1)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newRespServer(t, respfake.Options{})
				s.Provision(false)
				l, err := open(t, s)
				if err != nil {
					t.Fatal(err)
				}
				defer mustCloseLocker(t, l)
				wantQuarantine(t, l, defaultQuarantine)
				time.Sleep(defaultQuarantine)
				acquire(t, l, "k")

				if err := newRespClient(t, s).FlushAll(t.Context()).Err(); err != nil {
					t.Fatal(err)
				}
				rival, err := open(t, s)
				if err != nil {
					t.Fatal(err)
				}
				defer mustCloseLocker(t, rival)
				wantQuarantine(t, rival, defaultQuarantine)
			})
		})
	}
}

// A process that tries only once never sees the end of this quarantine.
func TestQuarantineForClockThatIsAheadAdvisesSynchronizing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := memNodes(1)
		mem[0].Set(func(b *nodetest.Behaviour) { b.Step = 5 * time.Second })
		for range 2 {
			if text := mustLackQuorum(t, newLocker(t, nodes, Config{}), "k").Error(); !strings.Contains(text, "synchronize the clocks") {
				t.Errorf("got %s", text)
			}
			time.Sleep(time.Minute)
		}
	})
}

// Dial takes no dialer, so it needs a real server.
func TestDialWithZeroConfigKeepsMarker(t *testing.T) {
	t.Parallel()
	s := startServer(t, redisproc.Options{})
	if err := InitUnused(t.Context(), []Node{s.node()}, Config{}); err != nil {
		t.Fatal(err)
	}
	l, err := Dial([]string{"redis://" + s.Addr() + "?dial_timeout=2m"}, Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer mustCloseLocker(t, l)
	untilGranted(t, l, "before", 0)
	s.do(t, "flushall")
	untilQuarantined(t, l, "k", 0, "lost its data")
}

// A serverKind is a server, and what becomes of it under some settings.
type serverKind struct {
	options respfake.Options
	info    map[string]string
	cfg     Config

	marked  bool   // it votes after a first quarantine
	refusal string // otherwise why it is refused, or "" if it votes at once and without a marker
}

var (
	oldServer  = respfake.Options{Version: "6.0.16"}
	oldCluster = respfake.Options{Version: "6.0.16", Cluster: true}
	noINFO     = respfake.Options{Users: map[string]respfake.User{"default": {Deny: []string{"info"}}}}
	noRunID    = map[string]string{"run_id": ""}
	evicting   = map[string]string{"maxmemory": "1048576", "maxmemory_policy": "allkeys-lru"}
)

var serverKinds = map[string]serverKind{
	"7.0":                   {marked: true},
	"7.0, Strict":           {cfg: Config{Strict: true}, marked: true},
	"7.0, allowed":          {cfg: Config{AllowUnidentified: true}, marked: true},
	"7.0, BestEffort":       {cfg: Config{BestEffort: true}},
	"6.0":                   {options: oldServer, marked: true},
	"6.0, Strict":           {options: oldServer, cfg: Config{Strict: true}, refusal: "Config.Strict needs 6.2.7"},
	"6.2.6":                 {options: respfake.Options{Version: "6.2.6"}, marked: true},
	"6.2.6, Strict":         {options: respfake.Options{Version: "6.2.6"}, cfg: Config{Strict: true}, refusal: "Config.Strict needs 6.2.7"},
	"6.2.7, Strict":         {options: respfake.Options{Version: "6.2.7"}, cfg: Config{Strict: true}, marked: true},
	"6.0 Cluster":           {options: oldCluster, refusal: "needs 6.2.7"},
	"6.0 Cluster, allowed":  {options: oldCluster, cfg: Config{AllowUnidentified: true}, refusal: "needs 6.2.7"},
	"6.0 Cluster, accepted": {options: oldCluster, cfg: Config{BestEffort: true}},

	"no INFO":                    {options: noINFO, refusal: "Config.AllowUnidentified"},
	"no INFO, allowed":           {options: noINFO, cfg: Config{AllowUnidentified: true}},
	"no INFO, allowed, Strict":   {options: noINFO, cfg: Config{AllowUnidentified: true, Strict: true}, refusal: "hash tag"},
	"no run_id":                  {info: noRunID, refusal: "Config.AllowUnidentified"},
	"no run_id, allowed":         {info: noRunID, cfg: Config{AllowUnidentified: true}},
	"no run_id, allowed, Strict": {info: noRunID, cfg: Config{AllowUnidentified: true, Strict: true}, marked: true},

	"evicting":             {info: evicting, refusal: "noeviction"},
	"evicting, allowed":    {info: evicting, cfg: Config{AllowUnidentified: true}, refusal: "noeviction"},
	"evicting, BestEffort": {info: evicting, cfg: Config{BestEffort: true}},
	"proxy":                {info: map[string]string{"master_replid": "", "maxmemory": ""}, refusal: "behind a proxy"},
	"replica":              {info: map[string]string{"role": "slave"}, refusal: "is a replica"},
	"one of a Cluster":     {options: respfake.Options{Cluster: true}, info: map[string]string{"cluster_known_nodes": "3"}, refusal: "one of 3 nodes"},
}

// forEachServerKind runs test on a new, unused server of each kind. It checks that the server has a
// marker afterward only if it needs one, and that the messages which test returns blame Strict only if it is set.
func forEachServerKind(t *testing.T, test func(t *testing.T, k serverKind, nodes []Node) (messages any)) {
	for name, k := range serverKinds {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				servers, nodes := respNodes(t, 1, k.options)
				servers[0].Provision(false)
				for field, text := range k.info {
					servers[0].SetInfo(field, text)
				}
				text := fmt.Sprint(test(t, k, nodes))
				if !strings.Contains(text, k.refusal) {
					t.Errorf("got %s, want %q", text, k.refusal)
				}
				if !k.cfg.Strict {
					checkOmitsStrict(t, text)
				}
				if marker := tokenOn(servers[0], stored.Marker); (marker != "") != k.marked {
					t.Errorf("got the marker %q, want one: %t", string(marker), k.marked)
				}
			})
		})
	}
}

func checkOmitsStrict(t *testing.T, message any) {
	t.Helper()
	if text := fmt.Sprint(message); strings.Contains(strings.ToLower(text), "strict") {
		t.Errorf("Strict is not set, but got: %s", text)
	}
}

func TestSettingsDecideWhichServersVote(t *testing.T) {
	forEachServerKind(t, func(t *testing.T, k serverKind, nodes []Node) any {
		l := newLocker(t, nodes, k.cfg)
		_, first := l.TryAcquire(t.Context(), "first")
		if atOnce := !k.marked && k.refusal == ""; (first == nil) != atOnce {
			t.Errorf("first use: got %v, want success: %t", first, atOnce)
		}
		time.Sleep(defaultQuarantine)
		_, later := l.TryAcquire(t.Context(), "later")
		if (later == nil) != (k.refusal == "") {
			t.Errorf("after a quarantine: got %v, want the refusal %q", later, k.refusal)
		}
		return []error{first, later}
	})
}

func TestInitAcceptsTheServersThatLockersDo(t *testing.T) {
	for name, init := range map[string]initFunc{"Init": Init, "InitUnused": InitUnused} {
		t.Run(name, func(t *testing.T) {
			forEachServerKind(t, func(t *testing.T, k serverKind, nodes []Node) any {
				err := init(t.Context(), nodes, k.cfg)
				if (err == nil) != (k.refusal == "") {
					t.Fatalf("got %v, want the refusal %q", err, k.refusal)
				}
				if k.marked && name == "Init" {
					wantQuarantine(t, newLocker(t, nodes, k.cfg), defaultQuarantine)
				} else if err == nil {
					cycle(t, newLocker(t, nodes, k.cfg), "k")
				}
				return err
			})
		})
	}
}

func TestAuditAcceptsTheServersThatLockersDo(t *testing.T) {
	forEachServerKind(t, func(t *testing.T, k serverKind, nodes []Node) any {
		unused := auditOnce(t, nodes[0], k.cfg)
		atOnce := !k.marked && k.refusal == ""
		if n := unused.Nodes[0]; n.NeedsMarker != k.marked || n.Votes != atOnce {
			t.Errorf("unused: got %+v, want NeedsMarker %t and Votes %t", n, k.marked, atOnce)
		}
		isProblem := k.refusal != "" || (k.marked && k.cfg.Strict)
		if got := findingsFor(unused, ""); strings.Contains(got, "problem: ") != isProblem {
			t.Errorf("unused: got %q, want a problem: %t", got, isProblem)
		}
		l := newLocker(t, nodes, k.cfg)
		time.Sleep(defaultQuarantine + time.Second)
		used := mustAudit(t, l)
		if used.QuorumMayVote != (k.refusal == "") {
			t.Errorf("after a quarantine: got %v, want the refusal %q", used.Findings, k.refusal)
		}
		return [][]Finding{unused.Findings, used.Findings}
	})
}

func TestNodeWithoutMarkerConnVotesOnlyWithBestEffort(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := []Node{unmarkedConnNode{nodetest.New("n1")}}
		for name, message := range map[string]any{
			"TryAcquire": mustLackQuorum(t, newLocker(t, nodes, Config{}), "k"),
			"Init":       Init(t.Context(), nodes, Config{}),
			"Audit":      auditOnce(t, nodes[0], Config{}).Findings,
		} {
			for _, want := range []string{"does not implement node.MarkerConn", "Config.BestEffort"} {
				if !strings.Contains(fmt.Sprint(message), want) {
					t.Errorf("%s: got %v, want %q", name, message, want)
				}
			}
			checkOmitsStrict(t, message)
		}
		cycle(t, newLocker(t, nodes, Config{BestEffort: true}), "k")
	})
}

func TestMessagesAboutFaultsOmitStrict(t *testing.T) {
	for name, fault := range map[string]func(*nodetest.Node){
		"flush":          (*nodetest.Node).Flush,
		"restart":        func(n *nodetest.Node) { n.Restart(true) },
		"failover":       func(n *nodetest.Node) { n.Promote(n.Snapshot()) },
		"clock jump":     func(n *nodetest.Node) { n.Set(func(b *nodetest.Behaviour) { b.Step = time.Minute }) },
		"unknown marker": func(n *nodetest.Node) { n.Put(stored.Marker, "2 later", 0) },
		"other count":    func(n *nodetest.Node) { n.Put(stored.Marker, "1 4398046511104 n1-run0 - 0 5", time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem, nodes := initializedNodes(t, 1)
				l := newLocker(t, nodes, Config{})
				cycle(t, l, "k")
				fault(mem[0])
				checkOmitsStrict(t, auditOnce(t, nodes[0], Config{}).Findings)
				checkOmitsStrict(t, mustAudit(t, l).Findings)
				checkOmitsStrict(t, mustLackQuorum(t, l, "k"))
				time.Sleep(time.Second)
				checkOmitsStrict(t, mustLackQuorum(t, l, "k"))
				checkOmitsStrict(t, Init(t.Context(), nodes, Config{}))
			})
		})
	}
}

func TestMessagesAboutInvalidUseOmitStrict(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := memNodes(1)
		_, reserved := newLocker(t, nodes, Config{}).TryAcquire(t.Context(), stored.Marker)
		_, fenced := New(nodes, Config{BestEffort: true, Fenced: true})
		_, durable := New(nodes, Config{BestEffort: true, DurableNodes: true})
		for _, err := range []error{reserved, fenced, durable} {
			if !errors.Is(err, ErrInvalid) {
				t.Errorf("got %v, want ErrInvalid", err)
			}
			checkOmitsStrict(t, err)
		}
	})
}

// Nodes that have all just restarted look like new ones, but a client may still hold a lock.
func TestInitNeverSkipsQuarantine(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := initializedNodes(t, 3)
		ways, cutOff := clientPaths(mem)
		holder := acquire(t, newLocker(t, cutOff, Config{}), "k")
		for i, n := range mem {
			ways[i].Set(0, true)
			n.Restart(false)
		}
		if err := Init(t.Context(), nodes, Config{}); err != nil {
			t.Fatal(err)
		}
		if holder.Remaining() == 0 {
			t.Fatal("setup: the lease has ended")
		}
		wantQuarantine(t, newLocker(t, nodes, Config{}), defaultQuarantine)

		// The quarantine runs from the first Init, and a second one does not shorten it.
		time.Sleep(20 * time.Second)
		if err := Init(t.Context(), nodes, Config{}); err != nil {
			t.Fatal(err)
		}
		wantQuarantine(t, newLocker(t, nodes, Config{}), defaultQuarantine-20*time.Second)
		time.Sleep(defaultQuarantine - 19*time.Second)
		cycle(t, newLocker(t, nodes, Config{}), "k")
	})
}

func TestMarkFreshMarksReachableNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := unusedNodes(3)
		makeUnreachable(mem[0])
		if err := InitUnused(t.Context(), nodes, Config{}); err == nil || hasMarker(mem[1]) {
			t.Fatalf("setup: InitUnused returned %v, want an error and no marker", err)
		}
		cfg, began := Config{Fenced: true}, time.Now()
		lockaccess.MarkFresh(t.Context(), nodes, cfg)
		if took := time.Since(began); took != 0 {
			t.Errorf("took %v", took)
		}
		l := newLocker(t, nodes, cfg)
		cycle(t, l, "k")

		mem[0].Set(func(b *nodetest.Behaviour) { b.Refuse = nil })
		time.Sleep(10 * time.Second)
		if r := mustAudit(t, l); r.Voters != 2 || r.Nodes[0].QuarantineCause != node.CauseNewMarker {
			t.Errorf("got %+v, want a first quarantine of the node that was down", r)
		}
	})
}

func TestMarkFreshWritesNothingWithBestEffort(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem, nodes := unusedNodes(1)
		lockaccess.MarkFresh(t.Context(), nodes, Config{BestEffort: true})
		synctest.Wait()
		if hasMarker(mem[0]) || mem[0].Accepted() != 0 {
			t.Error("the node was contacted")
		}
	})
}
