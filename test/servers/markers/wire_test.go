package markers

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// variable matches the arguments that change between runs, or with a script's text.
var variable = regexp.MustCompile(`(?s)^--.*|^[0-9a-f]{40}$|^\d{16}$|^go-redis\(.*|^\d+\.\d+\.\d+.*|[0-9a-f]{8}-[0-9a-f-]{27}`)

// format returns one line for each request, by connection, with "_" for variable arguments.
// It omits the reads of the policy, which depend on the time.
func format(requests []redisproc.Request) string {
	var b strings.Builder
	byConn := func(a, b redisproc.Request) int { return a.Conn - b.Conn }
	for _, r := range slices.SortedStableFunc(slices.Values(requests), byConn) {
		if isPolicyRead(r) {
			continue
		}
		for i, word := range r.Words {
			if i > 0 {
				b.WriteByte(' ')
			}
			b.WriteString(cmp.Or(variable.ReplaceAllString(word, "_"), `""`))
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// recordSession uses a Locker on s in every way that sends different commands. It
// returns the commands, with a heading for each step.
func recordSession(t *testing.T, s *server, cfg redlock.Config, idle bool) string {
	ctx, p := t.Context(), newProxy(t, s)
	var b strings.Builder
	step := func(name string, err error) {
		t.Helper()
		check(t, err)
		commands := format(p.Recorded())
		if name != "idle" { // on a busy machine, any step can last until a health check is due
			commands = strings.ReplaceAll(commands, healthCheck, "")
		}
		b.WriteString("# " + name + "\n" + commands)
		p.Record()
	}
	c := newClient(t, []redlock.Node{nodeAt(p.Addr())}, cfg)
	poll.UntilWithBackoff(t, "a connection", func() bool { return c.connections(p.Addr()) > 0 })
	step("handshake", nil)
	plain, err := c.WithoutFencing().TryAcquire(ctx, "a")
	step("acquire", err)
	fenced, err := c.TryAcquire(ctx, "b")
	step("fenced acquire", err)
	step("extend, script not cached", plain.Extend(ctx, time.Hour))
	step("fenced extend", fenced.Extend(ctx, time.Hour))
	_, err = c.Inspect(ctx, "a")
	step("inspect", err)
	step("release, script not cached", plain.Release(ctx))
	step("fenced release", fenced.Release(ctx))
	token, err := c.acquire("c").HandOver()
	check(t, err)
	p.Record()
	_, err = c.TakeOver(ctx, "c", token)
	step("take over", err)
	if idle {
		// Make no call: behind an unanswered health check, it could cause a nudge.
		poll.UntilWithBackoff(t, "a health check", func() bool { return strings.Count(format(p.Recorded()), "\n") >= 2 })
		step("idle", nil)
	} else {
		_, err = c.Audit(ctx)
		step("audit", err)
	}
	return b.String()
}

const (
	sessionCommands = `# handshake
hello 2
client setinfo LIB-NAME _
client setinfo LIB-VER _
client id
info
eval _ 1 quorumlock:marker "" "" 0
# acquire
set a _ nx px 3600000 get
pttl quorumlock:marker
# fenced acquire
eval _ 2 b b:fence:{b} _ 3600000 _ 86400000
pttl quorumlock:marker
# extend, script not cached
eval _ 1 a _ 3600000
pttl quorumlock:marker
# fenced extend
evalsha _ 2 b b:fence:{b} _ 3600000 86400000
pttl quorumlock:marker
# inspect
get a
pttl a
# release, script not cached
evalsha _ 1 a _
eval _ 1 a _
# fenced release
evalsha _ 1 b _
# take over
evalsha _ 2 c c:fence:{c} _ 3600000 _ 86400000
pttl quorumlock:marker
eval _ 2 c c:fence:{c} _ 3600000 _ 86400000
pttl quorumlock:marker
`
	auditCommands = `# audit
hello 2
client id
info
eval _ 1 quorumlock:marker "" "" 0
info
config get appendonly
config get appendfsync
config get no-appendfsync-on-rewrite
config get save
config get min-replicas-max-lag
config get cluster-node-timeout
time
time
time
time
time
set audit:_ "" xx
get audit:_
mget audit:_
del audit:_
exists audit:_
pttl audit:_
pexpire audit:_ 1
eval return 0 1 audit:_
evalsha _ 1 audit:_
ping
client id
client kill id 9223372036854775807
eval _ 1 audit:_ token 1 token
eval _ 2 audit:_ audit:_:queue:{audit:_} "" "" 4 token 1000 1 1000
eval _ 2 audit:_ audit:_:queue:{audit:_} token 1 3 token 1 1000
eval _ 2 audit:_ audit:_:queue:{audit:_} token 1 3 token 1000 1000
eval _ 2 audit:_ audit:_:queue:{audit:_} token 1 4 next 1000 token 1000
eval _ 1 audit:_ "" 3 "" token 1000
`
	healthCheck = "info replication\npttl quorumlock:marker\n"
)

// The marker costs one PTTL in each batch that can grant.
func TestCommandsSent(t *testing.T) {
	parallel(t)
	if redisproc.IsBefore(t, 7) {
		t.Skip("needs Redis 7") // on older servers, an acquire takes two commands
	}
	for name, idle := range map[string]bool{"audit": false, "idle": true} {
		t.Run(name, func(t *testing.T) {
			want := sessionCommands + auditCommands
			if idle {
				slow(t)
				want = sessionCommands + "# idle\n" + healthCheck
			}
			t.Parallel()
			s, cfg := startServer(t, redisproc.Options{}), long
			cfg.Fenced = true
			provision(t, cfg, s)
			if got := recordSession(t, s, cfg, idle); got != want {
				t.Errorf("got commands\n%s\nwant\n%s", got, want)
			}
		})
	}
}
