package preflight

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/cluster"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/internal/stored"
)

// Parts of the ACL SETUSER command that the advice prints.
const (
	setUser     = "ACL SETUSER"
	keyRule     = "~" + cluster.KeyRoot + "*"      // permits the benchmark's keys
	channelRule = "&" + stored.ChannelPrefix + "*" // permits the channels of Config.Fair
)

// neededCommands returns the commands that the benchmark sends to n, in ACL notation. It
// omits those that the lock can do without.
func (p Plan) neededCommands(n node) []string {
	commands := []string{"set", "get", "mget", "del", "pttl", "pexpire", "eval", "evalsha", "scan"}
	needsIdentity := !p.Config.AllowUnidentified && !p.Config.BestEffort
	f := n.audit.Facts
	if needsIdentity {
		commands = append(commands, "info")
	} else if f == nil || f.RunID == "" {
		commands = append(commands, "ping")
	}
	if p.Config.Fenced {
		commands = append(commands, "exists", "time")
	}
	if p.Config.Fair {
		commands = append(commands, "publish", "subscribe")
	}
	login := parseLogin(n.URL)
	inClusterMode := f != nil && f.Cluster
	if login.cluster || inClusterMode {
		commands = append(commands, "cluster|info")
	}
	if login.cluster || n.isOneOfSeveralShards() {
		commands = append(commands, "cluster|slots")
	}
	if login.db != 0 {
		commands = append(commands, "select")
	}
	if login.clientName != "" {
		commands = append(commands, "client|setname")
	}
	return slices.Compact(slices.Sorted(slices.Values(append(commands, p.Commands...))))
}

// trialArgs returns a harmless call that tests whether an ACL permits command. It returns nil for
// the commands that need no such test, such as those that the audit tries.
func trialArgs(command, unusedKey string) []any {
	switch command {
	case "scan":
		return []any{command, 0, "match", unusedKey, "count", 1}
	case "getrange":
		return []any{command, unusedKey, 0, 0}
	case "pexpireat":
		return []any{command, unusedKey, 1}
	case "mset", "msetnx":
		// Omit the last value, so that nothing is written. A server checks the ACL before it notices that.
		return []any{command, unusedKey, "", unusedKey}
	case "client|tracking":
		return []any{"client", "tracking", "off"}
	case "cluster|slots":
		return []any{"cluster", "slots"}
	}
	return nil
}

// findDenied returns the commands that the benchmark needs and the ACL of n denies. The audit must have reached n.
func (p Plan) findDenied(ctx context.Context, c *cluster.Cluster, n node) (denied []string) {
	needed := p.neededCommands(n)
	for _, command := range needed {
		if f := n.audit.Facts; slices.Contains(f.Refused, command) && !slices.Contains(f.Unknown, command) {
			denied = append(denied, command)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.ConnectTimeout)
	defer cancel()
	key := p.Config.KeyPrefix + n.Shard.Tag + "trial"
	client, err := c.NewMasterClient(ctx, n.Node, key)
	if err != nil {
		return denied
	}
	defer client.Close()
	for _, command := range needed {
		args := trialArgs(command, key)
		if args != nil && deniesCommand(client.Do(ctx, args...).Err()) {
			denied = append(denied, command)
		}
	}
	return denied
}

// deniesCommand reports whether err is an ACL's rejection of a command, rather than of its key.
func deniesCommand(err error) bool {
	return redis.HasErrorPrefix(err, "NOPERM") && strings.Contains(err.Error(), "permissions to run")
}

// missingForRelease returns a command of a release that n denies or does not know, or "". The audit
// is not enough for this, because it can let a node vote without those commands.
func (p Plan) missingForRelease(n node) string {
	needed := []string{"del", "evalsha"}
	if !p.Comparison {
		needed = append(needed, "mget", "eval")
	}
	for _, command := range needed {
		if slices.Contains(n.denied, command) || n.audit.Facts != nil && slices.Contains(n.audit.Facts.Unknown, command) {
			return command
		}
	}
	return ""
}

// missingRules returns the ACL rules that the user of n is known to lack.
func (p Plan) missingRules(n node) (rules []string) {
	f := n.audit.Facts
	if f == nil {
		return nil
	}
	if f.RefusedKey != "" || f.RefusedFlag {
		rules = append(rules, keyRule)
	}
	for _, command := range n.denied {
		rules = append(rules, "+"+command)
	}
	// A server checks the command before the channel, so denied commands leave the channel untested.
	// Assume that it is denied too, because since Redis 7, users start without channels.
	untested := slices.Contains(n.denied, "publish") && slices.Contains(n.denied, "subscribe")
	probablyDenied := untested && !strings.HasPrefix(f.RedisVersion, "6.")
	if f.RefusedChannel || probablyDenied {
		rules = append(rules, channelRule)
	}
	return rules
}

// allRules returns the ACL rules that the user of n needs.
func (p Plan) allRules(n node) []string {
	rules := []string{keyRule}
	for _, command := range p.neededCommands(n) {
		rules = append(rules, "+"+command)
	}
	if p.Config.Fair {
		rules = append(rules, channelRule)
	}
	return rules
}

// grantAdvice returns instructions for adding the ACL rules to the user of n.
func grantAdvice(n node, rules []string) string {
	advice := "on each server, run:\n  " + grantCommand(n, rules)
	f := n.audit.Facts
	untestedChannel := f != nil && !f.RefusedChannel && slices.Contains(rules, channelRule)
	if f == nil || untestedChannel {
		advice += "\nif a server rejects a pattern, the user does not need it: run the command without it"
	}
	return advice
}

// plainWord matches an argument that neither a shell nor redis-cli would change.
var plainWord = regexp.MustCompile(`^[\w+.:@-]+$`)

// grantCommand returns the command that adds rules to the user of n. It can be pasted into
// redis-cli, or into a shell as its arguments.
func grantCommand(n node, rules []string) string {
	user := cmp.Or(parseLogin(n.URL).user, "default")
	if !plainWord.MatchString(user) {
		user = "USER"
	}
	words := []string{setUser, user}
	for _, rule := range rules {
		if !plainWord.MatchString(rule) {
			rule = "'" + rule + "'"
		}
		words = append(words, rule)
	}
	return strings.Join(words, " ")
}

// A login holds the settings of a node's URL that affect which ACL rules its clients need.
type login struct {
	user       string // ACL user name, or "" for the default user
	db         int    // database number; if not 0, clients send SELECT
	clientName string // if set, clients send CLIENT SETNAME
	cluster    bool   // whether the URL names a whole Redis Cluster, whose clients send CLUSTER commands
}

// parseLogin returns the login of nodeURL, or the zero login if the URL is invalid.
func parseLogin(nodeURL string) login {
	addrs, err := redisaddr.Parse(nodeURL)
	if err != nil {
		return login{}
	}
	switch a := addrs[0]; {
	case a.Sentinel != nil:
		return login{user: a.Sentinel.Username, db: a.Sentinel.DB, clientName: a.Sentinel.ClientName}
	case a.Cluster != nil:
		return login{user: a.Cluster.Username, clientName: a.Cluster.ClientName, cluster: true}
	default:
		return login{user: a.Options.Username, db: a.Options.DB, clientName: a.Options.ClientName}
	}
}
