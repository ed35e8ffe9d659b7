package diagnosis

import (
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock/audit"
)

// checkFair adds one warning for all permissions that Config.Fair lacks on a node.
func (r Rules) checkFair(a Answer, add addFunc) {
	if r.FlagKey == "" {
		return
	}
	f := a.Facts
	commands := slices.DeleteFunc([]string{"publish", "subscribe"}, func(c string) bool { return !slices.Contains(f.Refused, c) })
	var rules, renamed, costs, fixes []string
	for _, c := range commands {
		if slices.Contains(f.Unknown, c) {
			renamed = append(renamed, c)
		} else {
			rules = append(rules, "+"+c)
		}
	}
	if len(commands) > 0 || f.RefusedChannel {
		costs = append(costs, "waiters poll")
	}
	var caveat string
	if f.RefusedChannel {
		rules = append(rules, "&"+stored.ChannelPrefix+"*")
	} else if len(commands) == 2 && rules != nil && !strings.HasPrefix(f.RedisVersion, "6.0.") { // 6.0 has no channel rules
		// A server checks the command first, and rejects a channel rule that is redundant.
		rules, caveat = append(rules, "&"+stored.ChannelPrefix+"*"), " (channel access could not be tested; omit the channel rule if the user has allchannels)"
	}
	if f.RefusedFlag {
		pattern := keyPattern(r.FlagKey)
		if f.Slot != 0 {
			pattern = strings.TrimSuffix(pattern, stored.Flag) + "*" + stored.Flag // any shard's tag
		}
		rules, costs = append(rules, "~"+pattern), append(costs, "releases do extra work")
	}
	if rules != nil {
		fixes = append(fixes, "ACL SETUSER … "+strings.Join(rules, " ")+caveat)
	}
	if renamed != nil {
		fixes = append(fixes, a.restoreFix(renamed...))
	}
	if fixes != nil {
		add(audit.Warning, "lacks permissions for Config.Fair; order holds, but %s: %s", strings.Join(costs, " and "), strings.Join(fixes, "; "))
	}
}

// keyPattern returns a printable ACL pattern that matches key.
func keyPattern(key string) string {
	pattern := []byte(key)
	for i, b := range pattern {
		if b <= ' ' || b > '~' || strings.IndexByte(`*[\"'`, b) >= 0 {
			pattern[i] = '?'
		}
	}
	return string(pattern)
}
