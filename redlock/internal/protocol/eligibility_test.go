package protocol

import (
	"errors"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/optional"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestCheckVoter(t *testing.T) {
	var (
		a          = node.Peer{RunID: "a"}
		old        = node.Peer{RunID: "a", Version: "6.0.16"}
		sentinel   = node.Peer{RunID: "a", Failover: true}
		proxied    = node.Peer{RunID: "0", Proxied: true}
		allow      = Rules{Anonymous: true}
		oneSlot    = Rules{OneSlot: true}
		allowSlot  = Rules{Anonymous: true, OneSlot: true}
		strict     = Rules{Strict: true}
		alone      = optional.Traits{WritesAlone: true}
		upstash    = optional.Traits{Upstash: true}
		replicated = optional.Traits{NeedsReplicas: true}
	)
	for name, test := range map[string]struct {
		rules  Rules
		peer   node.Peer
		traits optional.Traits
		bar    Bar
		want   string // part of the error, or "" for none
	}{
		"master": {peer: a},

		"old":                            {peer: old},
		"old behind Sentinel":            {peer: node.Peer{RunID: "a", Version: "6.2.6", Failover: true}, bar: Outdated, want: "upgrade the server"},
		"old behind Sentinel, allowed":   {rules: allow, peer: node.Peer{RunID: "a", Version: "6.2.6", Failover: true}, bar: Outdated, want: "Redis 6.2.6"},
		"old in a Cluster":               {peer: node.Peer{RunID: "a", Version: "6.0.16", ClusterNodes: 1}, bar: Outdated, want: "in a Cluster"},
		"old with min-replicas-to-write": {peer: old, traits: replicated, bar: Outdated, want: "min-replicas-to-write needs 6.2.7"},
		"old without a marker":           {rules: allow, peer: node.Peer{Version: "6.0.16"}, traits: replicated},
		"6.2.7 behind Sentinel":          {peer: node.Peer{RunID: "a", Version: "6.2.7", Failover: true}, traits: replicated},
		"Strict, 6.0":                    {rules: strict, peer: old, bar: Outdated, want: "Config.Strict needs 6.2.7"},
		"Strict, 6.2.6":                  {rules: strict, peer: node.Peer{RunID: "a", Version: "6.2.6"}, bar: Outdated, want: "upgrade the server"},
		"Strict, 6.2.7":                  {rules: strict, peer: node.Peer{RunID: "a", Version: "6.2.7"}},
		"Strict, 10.0":                   {rules: strict, peer: node.Peer{RunID: "a", Version: "10.0"}},

		"evicts":                  {peer: node.Peer{RunID: "a", Eviction: "volatile-lru"}, bar: Evicting, want: "noeviction, after which a full server rejects all writes"},
		"evicts behind a proxy":   {peer: node.Peer{RunID: "a", Proxied: true, Eviction: "volatile-lru"}, bar: Evicting, want: "still be refused, because it is behind a proxy"},
		"evicts, allowed":         {rules: allow, peer: node.Peer{RunID: "a", Eviction: "allkeys-lru"}, bar: Evicting, want: "can evict"},
		"evicts without a marker": {rules: allow, peer: node.Peer{Eviction: "allkeys-lru"}, bar: Evicting, want: "can evict"},
		"Dragonfly as a cache":    {peer: node.Peer{Eviction: "eviction"}, bar: Evicting, want: "without --cache_mode"},
		"hides policy":            {peer: node.Peer{RunID: "a", EvictionUnknown: true}, bar: Unverifiable, want: "eviction cannot be detected"},
		"hides policy, allowed":   {rules: allow, peer: node.Peer{RunID: "a", EvictionUnknown: true}},

		"member":           {peer: node.Peer{RunID: "a", ClusterNodes: 6}, bar: Member, want: "shards=3"},
		"member, one slot": {rules: oneSlot, peer: node.Peer{RunID: "a", ClusterNodes: 6}},
		"shard":            {peer: node.Peer{RunID: "a", ClusterNodes: 6, Slot: 1}},
		"replica":          {rules: oneSlot, peer: node.Peer{RunID: "a", ClusterNodes: 6, Replica: true}, bar: Replica, want: "replica"},

		"unidentified":             {bar: Unidentified, want: "does not report its identity"},
		"unidentified, allowed":    {rules: allow},
		"unidentified group":       {rules: allowSlot, peer: node.Peer{Proxied: true, Failover: true}, bar: Unverifiable, want: "it fails over"},
		"proxy, one slot":          {rules: oneSlot, peer: proxied, bar: Unverifiable, want: "a failover cannot be detected"},
		"proxy":                    {peer: proxied, bar: Unverifiable, want: "in the commands) and put a hash tag"},
		"proxy, allowed":           {rules: allow, peer: proxied, bar: Sharded, want: "several shards"},
		"proxy, allowed, one slot": {rules: allowSlot, peer: proxied},
		"proxy without a marker":   {rules: allow, peer: node.Peer{Proxied: true}},
		"Strict, proxy":            {rules: Rules{Strict: true, Anonymous: true}, peer: node.Peer{Proxied: true}, bar: Sharded, want: "several shards"},
		"hides cluster size":       {rules: allow, peer: node.Peer{RunID: "a", ClusterNodes: -1}, bar: Sharded, want: "several shards"},

		"writes alone":          {peer: sentinel, traits: alone, bar: Replaceable, want: "set min-replicas-to-write 1"},
		"writes alone, managed": {peer: sentinel, traits: alone, bar: Replaceable, want: "if the provider forbids that, set Config.AllowUnidentified"},
		"writes alone, allowed": {rules: allow, peer: sentinel, traits: alone},
		"needs replicas":        {peer: sentinel, traits: optional.Traits{WritesAlone: true, NeedsReplicas: true}},

		"Upstash":          {peer: a, traits: upstash, bar: Inconsistent, want: "it is Upstash"},
		"Upstash, allowed": {rules: allowSlot, traits: upstash, bar: Inconsistent, want: "it is Upstash"},
	} {
		t.Run(name, func(t *testing.T) {
			err := test.rules.checkVoter(test.peer, test.traits)
			if test.want == "" {
				if err != nil {
					t.Errorf("got %v, want nil", err)
				}
				return
			}
			barred, ok := errors.AsType[*BarredError](err)
			if !ok || barred.Bar != test.bar || !strings.Contains(err.Error(), test.want) {
				t.Fatalf("got %#v, want bar %d and %q", err, test.bar, test.want)
			}
			if !test.rules.Strict && strings.Contains(err.Error(), "Strict") {
				t.Errorf("%q blames Strict, which is not set", err)
			}
			stays := test.bar == Replica || test.bar == Member
			if err := (Rules{BestEffort: true}).checkVoter(test.peer, test.traits); (err != nil) != stays {
				t.Errorf("with BestEffort: got %v, want an error: %t", err, stays)
			}
		})
	}
}
