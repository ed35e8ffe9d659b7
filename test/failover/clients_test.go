package failover

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// universalClients returns a constructor for each mode of redis.NewUniversalClient.
func universalClients(plain *redisproc.Server, g sentinelGroup, c cluster) map[string]func() redis.UniversalClient {
	clients := map[string]func() redis.UniversalClient{}
	for name, o := range map[string]redis.UniversalOptions{
		"plain":                     {Addrs: []string{plain.Addr()}},
		"sentinel":                  {Addrs: g.SentinelAddrs(), MasterName: g.MasterName()},
		"sentinel in cluster mode":  {Addrs: g.SentinelAddrs(), MasterName: g.MasterName(), IsClusterMode: true},
		"sentinel routing randomly": {Addrs: g.SentinelAddrs(), MasterName: g.MasterName(), RouteRandomly: true},
		"sentinel by latency":       {Addrs: g.SentinelAddrs(), MasterName: g.MasterName(), RouteByLatency: true},
		"cluster":                   {Addrs: c.Addrs()},
		"cluster with one address":  {Addrs: c.Addrs()[:1], IsClusterMode: true},
		"cluster reading replicas":  {Addrs: c.Addrs(), ReadOnly: true},
	} {
		clients[name] = func() redis.UniversalClient { return redis.NewUniversalClient(&o) }
	}
	return clients
}

// The subtests share servers that never fail. This test is not parallel, because it
// counts goroutines.
func TestHealthyDeployments(t *testing.T) {
	skipIfShort(t)
	redisproc.RequireStrict(t)
	ctx := testContext(t)
	c := startCluster(ctx, t, redisproc.ClusterOptions{NodeTimeout: 15 * time.Second})
	g := startSentinels(ctx, t, redisproc.SentinelOptions{DownAfter: never, Args: minReplicas(10)})
	plain := startServer(t)
	cfg := patientConfig()
	for _, url := range []string{c.url(), g.url(), plain.Addr()} {
		provision(ctx, t, cfg, fromURL(t, url))
	}
	clients := universalClients(plain, g, c)
	urls := map[string]string{"sentinel URL": g.url(), "cluster URL": c.url()}

	t.Run("Close", func(t *testing.T) {
		var servers []*redis.Client
		for _, s := range append(slices.Concat(g.Members(), g.Sentinels(), c.Members()), plain) {
			servers = append(servers, connect(t, s))
		}
		// Sentinels name their own connections, which come and go.
		connections := func() (n int) {
			for _, s := range servers {
				list, err := s.ClientList(t.Context()).Result()
				must(t, err)
				n += strings.Count(list, "\n") - strings.Count(list, "name=sentinel-")
			}
			return n
		}
		sockets, goroutines := connections(), runtime.NumGoroutine()
		useAndClose := func(n redlock.Node) {
			l := newLocker(t, cfg, n)
			lockOnce(ctx, t, l)
			_, err := l.Audit(ctx)
			must(t, err)
			must(t, l.Close(ctx))
		}
		for _, url := range urls {
			useAndClose(fromURL(t, url))
		}
		for name, newClient := range clients {
			own := newClient()
			useAndClose(redlock.FromClient(own))
			if err := own.Set(ctx, "k", 1, 0).Err(); err != nil {
				t.Errorf("%s client after closing the Locker: %v", name, err)
			}
			must(t, own.Close())
		}
		poll.NoError(ctx, t, func() error {
			if s, g := connections()-sockets, runtime.NumGoroutine()-goroutines; s > 0 || g > 0 {
				return fmt.Errorf("%d connections and %d goroutines are left", s, g)
			}
			return nil
		})
	})

	t.Run("closed client", func(t *testing.T) {
		subtests(t, clients, func(t *testing.T, name string, newClient func() redis.UniversalClient) {
			own := newClient()
			n := redlock.FromClient(own)
			lockOnce(ctx, t, newLocker(t, cfg, n))
			must(t, own.Close())
			if !strings.HasPrefix(name, "sentinel") { // the node needs only the client's options
				lockOnce(ctx, t, newLocker(t, cfg, n))
				return
			}
			checkRefused(ctx, t, cfg, n, "client is closed", "close the Locker first")
		})
	})

	nodes := map[string]redlock.Node{}
	for name, newClient := range clients {
		nodes[name] = fromClient(t, newClient())
	}
	for name, url := range urls {
		nodes[name] = fromURL(t, url)
	}
	t.Run("operations", func(t *testing.T) {
		subtests(t, nodes, func(t *testing.T, _ string, n redlock.Node) { checkOperations(ctx, t, cfg, n) })
	})
	t.Run("Audit", func(t *testing.T) { testAudit(ctx, t, g, c) })
	t.Run("mistakes", func(t *testing.T) { testMistakes(ctx, t, plain, g, c) })
}

// checkOperations uses every kind of operation with two Lockers on the same nodes.
func checkOperations(ctx context.Context, t *testing.T, cfg redlock.Config, nodes ...redlock.Node) {
	t.Helper()
	provision(ctx, t, cfg, nodes...)
	a, b := newLocker(t, cfg, nodes...), newLocker(t, cfg, nodes...)
	lockOnce(ctx, t, b)
	key := t.Name() + ":k"
	keys := []string{key, key + "2", key + "{other tag}"}
	must(t, a.DoAll(ctx, keys, func(ctx context.Context, _ redlock.Leases) error {
		for _, key := range keys {
			if _, err := b.TryAcquire(ctx, key); !errors.Is(err, redlock.ErrHeld) {
				t.Errorf("TryAcquire(%q) during DoAll: %v, want ErrHeld", key, err)
			}
		}
		return nil
	}))

	lease, err := a.Acquire(ctx, key)
	must(t, err)
	must(t, lease.Extend(ctx, cfg.MaxTTL))
	seen, err := b.Inspect(ctx, key)
	must(t, err)
	if !seen.Held || seen.Holder != lease.Token().Digest() || seen.Remaining <= cfg.TTL {
		t.Errorf("Inspect after Extend: %v", seen)
	}
	token, err := lease.HandOver()
	must(t, err)
	taken, err := b.TakeOver(ctx, key, token)
	must(t, err)
	if taken.Fence() < lease.Fence() {
		t.Errorf("fencing token %v follows %v", taken.Fence(), lease.Fence())
	}
	must(t, taken.Release(ctx))
	if seen, err := a.Inspect(ctx, key); err != nil || seen.Held {
		t.Errorf("Inspect after Release: %v, %v", seen, err)
	}
}

// lockCommands is what docs/operations.md grants for fenced locks.
const lockCommands = "~" + prefix + "* +set +get +mget +del +pttl +pexpire +eval +evalsha +info +client|id +client|kill +exists +time"

// secret has characters that a URL must encode.
const secret = "p@ss:/&word"

// addUser creates a user whose password is secret on all servers.
func addUser(ctx context.Context, t testing.TB, servers []*redis.Client, name, rules string) {
	t.Helper()
	args := []any{"acl", "setuser", name, "on", ">" + secret}
	for _, rule := range strings.Fields(rules) {
		args = append(args, rule)
	}
	for _, s := range servers {
		must(t, s.Do(ctx, args...).Err())
	}
}

// trust returns the environment in which a process trusts caFile, and the URL
// options that it needs as well.
func trust(caFile string) (env, options string) {
	if runtime.GOOS == "darwin" { // ignores SSL_CERT_FILE
		options = "&skip_verify=true"
	}
	return "SSL_CERT_FILE=" + caFile, options
}

func TestSentinelWithTLSAndCredentials(t *testing.T) {
	ctx := scenario(t)
	const serverPassword, sentinelPassword = "for-servers", "for-sentinels"
	g := startSentinels(ctx, t, redisproc.SentinelOptions{TLS: true, Password: serverPassword, SentinelPassword: sentinelPassword, Args: anyLag})
	var members, sentinels []*redis.Client
	for _, s := range g.Members() {
		members = append(members, connectWith(t, s, serverPassword, g.TLSConfig()))
	}
	for _, s := range g.Sentinels() {
		sentinels = append(sentinels, connectWith(t, s, sentinelPassword, g.TLSConfig()))
	}
	addUser(ctx, t, members, "locker", lockCommands+" +select")
	addUser(ctx, t, sentinels, "finder", "+sentinel|get-master-addr-by-name")
	addUser(ctx, t, sentinels, "router", "+sentinel|get-master-addr-by-name +sentinel|replicas")

	options := func(change func(*redis.FailoverOptions)) *redis.FailoverOptions {
		o := g.options()
		o.Password, o.SentinelPassword, o.DB = serverPassword, sentinelPassword, 3
		change(o)
		return o
	}
	asUser := func(onSentinels string) *redis.FailoverOptions {
		return options(func(o *redis.FailoverOptions) {
			o.Username, o.Password, o.SentinelUsername, o.SentinelPassword = "locker", secret, onSentinels, secret
		})
	}
	address := func(sentinelLogin, masterLogin string) string {
		addrs := g.SentinelAddrs()
		return fmt.Sprintf("rediss+sentinel://%s%s/3?master_name=%s&addr=%s&addr=%s%s", sentinelLogin, addrs[0], g.MasterName(), addrs[1], addrs[2], masterLogin)
	}
	cfg := fencedConfig()
	admin := fromClient(t, redis.NewFailoverClient(options(func(*redis.FailoverOptions) {})))
	provision(ctx, t, cfg, admin)

	const unverified = "&skip_verify=true"
	goodSentinel, goodMaster := ":"+sentinelPassword+"@", "&password="+serverPassword
	checkMistakes(ctx, t, cfg, map[string]mistake{
		"URL with wrong sentinel password": {fromURL(t, address(":x@", goodMaster+unverified)), []string{"WRONGPASS", "before the host"}},
		"URL without sentinel password":    {fromURL(t, address("", goodMaster+unverified)), []string{"NOAUTH", "before the host"}},
		"URL with wrong master password":   {fromURL(t, address(goodSentinel, "&password=x"+unverified)), []string{"WRONGPASS", "options username and password"}},
		"URL without master password":      {fromURL(t, address(goodSentinel, unverified)), []string{"NOAUTH", "options username and password"}},
		"URL without TLS":                  {fromURL(t, g.url()), []string{"rediss"}},
		"URL with an unknown CA":           {fromURL(t, address(goodSentinel, goodMaster)), []string{"certificate"}},
		"client with wrong sentinel password": {
			fromClient(t, redis.NewFailoverClient(options(func(o *redis.FailoverOptions) { o.SentinelPassword = "x" }))),
			[]string{"WRONGPASS", "SentinelPassword"},
		},
		"client with wrong master password": {
			fromClient(t, redis.NewFailoverClient(options(func(o *redis.FailoverOptions) { o.Password = "x" }))),
			[]string{"WRONGPASS"},
		},
		"failover cluster client that cannot list replicas": {fromClient(t, redis.NewFailoverClusterClient(asUser("finder"))), nil},
	})

	env, extra := trust(g.CAFile())
	l := newLoad(ctx, t, cfg)
	l.add("client with passwords", admin)
	l.add("client with users", fromClient(t, redis.NewFailoverClient(asUser("finder"))))
	l.add("failover cluster client with users", fromClient(t, redis.NewFailoverClusterClient(asUser("router"))))
	l.addProcess("URL with passwords", address(goodSentinel, goodMaster+extra), env)
	l.addProcess("URL with users", address(url.UserPassword("finder", secret).String()+"@", "&username=locker&password="+url.QueryEscape(secret)+extra), env)
	l.waitForLocks(0)
	if keyspace := members[0].Info(ctx, "keyspace").Val(); strings.Contains(keyspace, "db0:") || !strings.Contains(keyspace, "db3:") {
		t.Errorf("want keys only in database 3:\n%s", keyspace)
	}
	l.survive("kill", func() { must(t, g.master(ctx, t, nil).Kill()) })
}

func TestClusterWithTLSAndCredentials(t *testing.T) {
	ctx := scenario(t)
	const password = "for-servers"
	c := startCluster(ctx, t, redisproc.ClusterOptions{TLS: true, Password: password})
	var members []*redis.Client
	for _, s := range c.Members() {
		members = append(members, connectWith(t, s, password, c.TLSConfig()))
	}
	addUser(ctx, t, members, "locker", lockCommands+" +cluster|info +cluster|slots")
	addUser(ctx, t, members, "no-slots", lockCommands+" +cluster|info")
	addUser(ctx, t, members, "no-info", lockCommands+" +cluster|slots")

	old := c.master(ctx, t, nil)
	asUser := func(name, password string) redlock.Node {
		return fromClient(t, redis.NewClusterClient(&redis.ClusterOptions{
			Addrs: []string{old.Addr()}, Username: name, Password: password, TLSConfig: c.TLSConfig(),
		}))
	}
	address := func(name, password string, others ...string) string {
		return fmt.Sprintf("rediss+cluster://%s@%s?%s", url.UserPassword(name, password), old.Addr(), url.Values{"addr": others}.Encode())
	}
	cfg := fencedConfig()
	provision(ctx, t, cfg, asUser("locker", secret))

	const unverified = "&skip_verify=true"
	checkMistakes(ctx, t, cfg, map[string]mistake{
		"URL with wrong password":     {fromURL(t, address("locker", "x")+unverified), []string{"WRONGPASS"}},
		"URL without CLUSTER INFO":    {fromURL(t, address("no-info", secret)+unverified), []string{"+cluster|info"}},
		"client with wrong password":  {asUser("locker", "x"), []string{"WRONGPASS"}},
		"client without CLUSTER INFO": {asUser("no-info", secret), []string{"+cluster|info"}},
	})

	env, extra := trust(c.CAFile())
	l := newLoad(ctx, t, cfg)
	l.add("client with a password", asUser("", password))
	l.add("client with a user", asUser("locker", secret))
	l.addProcess("URL with a password", address("", password)+extra, env)
	l.addProcess("URL with a user", address("locker", secret)+extra, env)
	l.addProcess("URL with all addresses and no CLUSTER SLOTS", address("no-slots", secret, c.Addrs()...)+extra, env)
	lockOnce(ctx, t, newLocker(t, cfg, asUser("no-slots", secret)))
	l.waitForLocks(0)
	l.survive("kill", func() { must(t, old.Kill()) })
}

func TestPlainClientStoresOnlyLockAndMarker(t *testing.T) {
	redisproc.Require(t)
	ctx := testContext(t)
	client := connect(t, startServer(t))
	provision(ctx, t, redlock.Config{}, redlock.FromClient(client))
	_, err := newLocker(t, redlock.Config{}, redlock.FromClient(client)).Acquire(ctx, "k")
	must(t, err)
	if keys := slices.Sorted(slices.Values(client.Keys(ctx, "*").Val())); !slices.Equal(keys, []string{"k", "quorumlock:marker"}) {
		t.Errorf("got the keys %q, want only the lock and the marker", keys)
	}
}
