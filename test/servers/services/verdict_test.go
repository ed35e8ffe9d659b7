package services

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// The start of each finding that a profile can cause.
const (
	mayEvict     = "warning: does not report its eviction policy"
	proxied      = "warning: is behind a proxy that hides its restarts and failovers"
	anonymous    = "warning: does not report its identity, but votes"
	mayReplicate = "warning: does not report whether it has replicas"
	notIsolated  = "warning: keeps accepting writes"
	noIsolation  = "warning: does not report cluster-node-timeout"
	noMaxLag     = "warning: does not report min-replicas-max-lag"
	noClock      = "warning: does not allow this user to run time"
	isKeyDB      = "warning: runs KeyDB"
	onlyShard    = "warning: is the master of its cluster's only shard"
	barEvicting  = "problem: is not a voter: it can evict locks"
	barMayEvict  = "problem: is not a voter: it does not report its eviction policy"
	barProxied   = "problem: is not a voter: it is behind a proxy"
	barSharded   = "problem: is not a voter: it may spread keys over several shards"
	barOutdated  = "problem: is not a voter: it runs Redis"
	barShortTTL  = "problem: is not a voter: it shortens the TTL"
	barAnonymous = "problem: does not report its identity"
	barReplica   = "problem: is a replica"
	barMember    = "problem: is one of 6 nodes of a cluster"
	barPair      = "problem: is one of 2 nodes of a cluster"
	barAlone     = "problem: is not a voter: it lacks min-replicas-to-write"
	noFencing    = "problem: cannot run the script that issues fencing tokens"
	noMarker     = "problem: cannot be checked"
	noScripts    = "problem: cannot run the lock's scripts"
	noQueues     = "problem: cannot keep the queues of Config.Fair"
	barUpstash   = "problem: is not a voter: it is Upstash"
)

const (
	allowed       = "AllowUnidentified tag"
	allowedStrict = "Strict " + allowed // keeps a marker on a server without a run_id too
)

// verdicts holds the findings for each configuration. The plain, Strict, Fenced and Fair
// configurations are always checked, and default to the findings under "". So is
// BestEffort, which defaults to none.
type verdicts map[string][]string

var services = map[string]struct {
	profile
	want verdicts
}{
	"ElastiCache 7.1, defaults":              {elastiCache("redis_version:7.1.0" + evicting), verdicts{"": {barEvicting}, allowed: {barEvicting}}},
	"ElastiCache 7.1":                        {elastiCache("redis_version:7.1.0"), nil},
	"ElastiCache 7.1, replicated":            {elastiCache("redis_version:7.1.0 connected_slaves:1"), verdicts{"": {notIsolated}}},
	"ElastiCache 6.2":                        {elastiCache("redis_version:6.2.6"), verdicts{"Strict": {barOutdated}}},
	"ElastiCache 6.2, min-replicas-to-write": {elastiCache("redis_version:6.2.6 connected_slaves:1 min_slaves_good_slaves:1"), verdicts{"": {barOutdated, noMaxLag}}},
	"ElastiCache Serverless": {serverless, verdicts{
		"":                  {barProxied},
		"Fenced " + allowed: {noFencing, proxied, mayEvict},
		"AllowUnidentified": {barSharded, proxied, mayEvict},
		allowed:             {proxied, mayEvict},
	}},
	"MemoryDB":             {memoryDB(""), nil},
	"MemoryDB, replicated": {memoryDB("connected_slaves:1"), verdicts{"": {noIsolation}}},
	"MemoryDB, defaults": {defaultMemoryDB(), verdicts{
		"": {barPair}, "BestEffort": {barPair}, "tag": {barAlone}, allowed: {onlyShard},
	}},
	"MemoryDB, blank run_id":        {memoryDB("run_id:"), verdicts{"": {barAnonymous}, allowed: {anonymous}, allowedStrict: {anonymous}}},
	"Memorystore, defaults":         {memorystore(evicting), verdicts{"": {barEvicting}}},
	"Memorystore":                   {memorystore(""), nil},
	"Memorystore Cluster, defaults": {memorystoreCluster(evicting), verdicts{"": {barEvicting}}},
	"Memorystore Cluster":           {memorystoreCluster(""), nil},
	"Azure Cache, defaults":         {azureCache(evicting), verdicts{"": {barEvicting, mayReplicate}, "Strict": {barOutdated, mayReplicate}}},
	"Azure Cache":                   {azureCache(""), verdicts{"": {mayReplicate}, "Strict": {barOutdated, mayReplicate}}},
	"Enterprise, no policy":         {enterpriseWith(""), verdicts{"": {barProxied}, allowed: {proxied, mayEvict}}},
	"Enterprise, defaults":          {enterpriseWith(evicting), verdicts{"": {barEvicting}, allowed: {barEvicting, proxied}}},
	"Enterprise":                    {enterprise, verdicts{"": {barProxied}, "AllowUnidentified": {barSharded, proxied}, allowed: {proxied}}},
	"Upstash": {upstash, verdicts{
		"": {barUpstash}, "AllowUnidentified": {barUpstash, anonymous}, allowed: {barUpstash, anonymous}, allowedStrict: {barUpstash, anonymous},
	}},
	"Aiven, DigitalOcean": {profile{info: fields(likeRedis), blocked: unknown("CONFIG", "CLUSTER", "COMMAND", "ACL")}, nil},
	"Heroku, Render":      {profile{info: fields(likeRedis + "-redis_mode server_name:valkey valkey_version:8.1.0 server_mode:standalone")}, nil},
	"Dragonfly": {dragonfly, verdicts{
		"":                       {barAnonymous},
		"Strict":                 {barShortTTL},
		"Fair":                   {barAnonymous, noQueues},
		"AllowUnidentified":      {anonymous},
		"Fair AllowUnidentified": {noQueues, anonymous},
		allowedStrict:            {barShortTTL, anonymous},
		"BestEffort Fair":        {noQueues},
	}},
	"Dragonfly 2.2": {newDragonfly(), verdicts{"": {barShortTTL}, allowed: {barShortTTL}, "Fair": {barShortTTL, noQueues}}},
	"Garnet, defaults": {garnet(false), verdicts{
		"": {barMayEvict, noScripts}, allowed: {noMarker, noScripts, mayEvict}, "BestEffort": {noScripts},
	}},
	"Garnet":                {garnet(true), verdicts{"": {barMayEvict}, "AllowUnidentified": {mayEvict}}},
	"KeyDB":                 {keyDB(""), nil},
	"KeyDB, replicated":     {keyDB("connected_slaves:1 min_slaves_good_slaves:1"), verdicts{"": {isKeyDB}}},
	"KeyDB, active replica": {keyDB("role:active-replica"), verdicts{"": {barReplica}, allowed: {barReplica}, "BestEffort": {barReplica}}},
	"Kvrocks": {kvrocks("kvrocks_version:2.10.0 connected_slaves"), verdicts{
		"": {barAnonymous}, "Strict": {barOutdated}, "AllowUnidentified": {anonymous}, allowedStrict: {barOutdated, anonymous},
	}},
	"Kvrocks, unnamed": {kvrocks(""), verdicts{
		"": {barAnonymous, mayReplicate}, "Strict": {barOutdated, mayReplicate}, "AllowUnidentified": {anonymous, mayReplicate, mayEvict},
	}},
	"Kvrocks, version 7": {kvrocks("redis_version:7.0.0 kvrocks_version:2.15.0 connected_slaves"), verdicts{"": {barAnonymous}, allowedStrict: {anonymous}}},
	"Predixy": {predixy, verdicts{
		"": {barAnonymous, noClock, mayReplicate}, "Fenced": {barAnonymous, mayReplicate}, "Fenced AllowUnidentified": {anonymous, mayReplicate, mayEvict},
	}},
	"Envoy": {envoy, verdicts{"": {barMember}, "tag": {barProxied}, allowed: {proxied}}},
	"Alibaba Cloud, script check": {checksScripts, verdicts{
		"": {noMarker, noScripts}, "BestEffort": {noScripts},
	}},
	"INFO denied": {profile{blocked: map[string]string{"INFO": "NOPERM User app has no permissions to run the 'info' command"}}, verdicts{
		"": {barAnonymous}, "AllowUnidentified": {anonymous, mayEvict},
		"Strict AllowUnidentified": {barSharded, anonymous, mayEvict}, allowedStrict: {anonymous, mayEvict},
	}},
	"no role": {profile{info: fields(likeRedis + "-role -connected_slaves -maxmemory_policy")}, verdicts{"": {barMayEvict, mayReplicate}}},
}

// combinations returns every combination of features, as arguments for config.
func combinations(features ...string) []string {
	all := []string{""}
	for _, feature := range features {
		for _, others := range all {
			all = append(all, strings.TrimSpace(others+" "+feature))
		}
	}
	return all
}

func TestEachServiceGetsItsVerdict(t *testing.T) {
	t.Parallel()
	for name, service := range services {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := startServer(t)
			want := verdicts{"": service.want[""], "Strict": service.want[""], "Fenced": service.want[""], "Fair": service.want[""], "BestEffort": nil}
			maps.Copy(want, service.want)
			all := slices.Collect(maps.Keys(want))
			if !testing.Short() {
				all = append(all, combinations("Strict", "Fenced", "Fair", "AllowUnidentified", "tag")...)
				for _, others := range combinations("Fair", "tag") {
					all = append(all, strings.TrimSpace("BestEffort "+others))
				}
			}
			for _, features := range slices.Compact(slices.Sorted(slices.Values(all))) {
				t.Run(cmp.Or(features, "plain"), func(t *testing.T) {
					got := checkAgreement(t, startService(t, service.profile, server), config(features))
					if want, ok := want[features]; ok && !slices.EqualFunc(slices.Collect(strings.Lines(got)), want, strings.HasPrefix) {
						t.Errorf("got findings\n%swant\n%s", got, strings.Join(want, "\n"))
					}
				})
			}
		})
	}
}

// A server may block any command, in words of its own, or only in scripts.
func TestAuditAgreesWithLockerIfCommandIsBlocked(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	profiles := map[string]profile{}
	for _, command := range []string{"SET", "MGET", "DEL", "PTTL", "PEXPIRE", "EXISTS", "TIME", "PUBLISH", "EVAL", "EVALSHA"} {
		p := plainRedis
		p.blockedInScripts = map[string]string{command: "ERR not on this plan"}
		if !strings.HasPrefix(command, "EVAL") {
			profiles[command+" in scripts"] = p
		}
		p.blocked = p.blockedInScripts
		profiles[command] = p
	}
	for name, p := range profiles {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := startServer(t)
			var all string
			for _, features := range []string{"", "Fenced", "Fair", "BestEffort"} {
				t.Run(cmp.Or(features, "plain"), func(t *testing.T) {
					all += checkAgreement(t, startService(t, p, server), config(features))
				})
			}
			if all == "" {
				t.Error("no configuration has a finding")
			}
		})
	}
}

// checkAgreement audits s, and checks the report against what a Locker can do there. It
// returns the findings.
func checkAgreement(t *testing.T, s *service, cfg redlock.Config) string {
	t.Helper()
	server := s.shard(0)
	initErr := s.provision(t, cfg)
	writes := server.Info("persistence", "rdb_changes_since_last_save")
	report := audit(t, s.nodes(), cfg)
	if now := server.Info("persistence", "rdb_changes_since_last_save"); now != writes {
		t.Errorf("the audit raised the count of writes from %s to %s", writes, now)
	}
	got := findings(report)
	if initErr != nil && (report.QuorumMayVote || report.Nodes[0].NeedsMarker) {
		t.Errorf("InitUnused returned %v, but the audit found\n%s", initErr, got)
	}
	for _, f := range report.Findings {
		if s.blocked["CONFIG"]+s.blocked["CONFIG GET"] != "" && (strings.Contains(f.Text, "CONFIG SET") || strings.Contains(f.Text, "rename-command")) {
			t.Errorf("this advice cannot be followed on the service: %v", f)
		}
		if changesServers.MatchString(f.Text) && !strings.Contains(f.Text, movingGuide) {
			t.Errorf("this finding does not link to the procedure for moving: %v", f)
		}
		if strings.Contains(f.Text, "put a hash tag") && !strings.Contains(f.Text, "stop all clients") {
			t.Errorf("this finding renames keys under running clients: %v", f)
		}
		if !cfg.Strict && strings.Contains(strings.ToLower(f.Text), "strict") {
			t.Errorf("this finding names Strict, which is not set: %v", f)
		}
		if demandsSetting(f.Text) {
			t.Errorf("this finding does not name BestEffort: %v", f)
		}
	}

	l := newLocker(t, s.nodes(), cfg)
	l.TryAcquire(t.Context(), "first") // a connection's first script is sent in another way
	lease, err := l.TryAcquire(t.Context(), "key")
	if (err == nil) != report.QuorumMayVote {
		t.Fatalf("TryAcquire returned %v, but the audit found\n%s", err, got)
	}
	if err != nil && !cfg.Strict && strings.Contains(strings.ToLower(err.Error()), "strict") {
		t.Errorf("this error names Strict, which is not set: %v", err)
	}
	if err != nil && demandsSetting(err.Error()) {
		t.Errorf("this error does not name BestEffort: %v", err)
	}
	if err != nil && changesServers.MatchString(err.Error()) && !strings.Contains(err.Error(), movingGuide) {
		t.Errorf("this error does not link to the procedure for moving: %v", err)
	}
	if own, err := l.Audit(t.Context()); err != nil || own.QuorumMayVote != report.QuorumMayVote {
		t.Errorf("Locker.Audit returned %+v, %v, but Audit found\n%s", own, err, got)
	}
	if err != nil {
		return got
	}
	lease.Extend(t.Context(), cfg.TTL) // so is its first extension
	works := lease.Extend(t.Context(), 2*cfg.TTL) == nil
	queued, notified := true, true
	if cfg.Fair && works {
		works, queued, notified = releaseToWaiter(t, s, cfg, lease)
	} else {
		works = lease.Release(t.Context()) == nil && works
	}
	if problem := strings.Contains(got, "problem: "); problem == (works && queued) {
		t.Errorf("renewing and releasing work: %v; waiters are queued: %v; but the audit found\n%s", works, queued, got)
	}
	if works && queued && notified == strings.Contains(got, "waiters poll") {
		t.Errorf("waiters are notified: %v; but the audit found\n%s", notified, got)
	}
	return got
}

const movingGuide = "docs/operations.md#moving-to-a-new-server"

// changesServers matches advice that leads to a new endpoint.
var changesServers = regexp.MustCompile(`another server|use a server|independent (master|server|node)|move to Redis|3 nodes tolerate`)

// demandsSetting reports whether text asks for AllowUnidentified, and does not name
// the alternative.
func demandsSetting(text string) bool {
	demands := strings.Contains(text, "set Config.AllowUnidentified")
	return demands && !strings.Contains(text, "if a rare second holder does no harm, set Config.BestEffort")
}

// releaseToWaiter releases lease while another client waits for it, and reports which
// of the steps took place.
func releaseToWaiter(t *testing.T, s *service, cfg redlock.Config, lease *redlock.Lease) (released, queued, notified bool) {
	t.Helper()
	server, joins := s.shard(0), s.joins.Load()
	waiter := newLocker(t, s.nodes(), cfg)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		waiter.Acquire(ctx, "key")
	}()
	poll.UntilWithBackoff(t, "a waiter", func() bool { return s.joins.Load() > joins })
	queued = server.Has(node.QueueKey(cfg.KeyPrefix + "key"))
	published := server.Calls("echo")
	released = lease.Release(t.Context()) == nil
	notified = server.Calls("echo") > published
	cancel()
	<-done
	return released, queued, notified
}
