package protocol

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestClaimKeys(t *testing.T) {
	lone := node.Peer{RunID: "a", ClusterNodes: 1}
	for name, test := range map[string]struct {
		rules  Rules
		peer   node.Peer
		claims bool
	}{
		"plain client":    {Rules{KeyPrefix: "lock:"}, lone, true},
		"no prefix":       {Rules{}, lone, true},
		"hash tag":        {Rules{KeyPrefix: "{lock}:", OneSlot: true}, lone, false},
		"cluster client":  {Rules{}, node.Peer{RunID: "a", ClusterNodes: 1, Slot: stored.Shards[0].Slot}, false},
		"standalone":      {Rules{}, node.Peer{RunID: "a"}, false},
		"several members": {Rules{}, node.Peer{RunID: "a", ClusterNodes: 2}, false},
		"BestEffort":      {Rules{BestEffort: true}, lone, false},
		"no marker":       {Rules{Anonymous: true}, node.Peer{ClusterNodes: 1}, false},
	} {
		var want []string
		if test.claims {
			for _, shard := range stored.Shards {
				want = append(want, test.rules.KeyPrefix+shard.Tag+stored.Marker)
			}
		}
		if got := test.rules.ClaimKeys(test.peer); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// Clients that start at once can divide the keys in any way.
func TestExactlyOneKindWinsClaims(t *testing.T) {
	r := testRules
	r.KeyPrefix = "lock:"
	checkRefusal := func(err error, winner string) {
		t.Helper()
		barred, ok := errors.AsType[*BarredError](err)
		if !ok || barred.Bar != OtherKind || !strings.Contains(err.Error(), winner+" clients use this Cluster") {
			t.Fatalf("got %v, want a refusal because of %s clients", err, winner)
		}
		for _, key := range r.ClaimKeys(node.Peer{RunID: "a", ClusterNodes: 1}) {
			if !strings.Contains(err.Error(), fmt.Sprintf("%q", key)) {
				t.Errorf("%q does not name the key %q", err, key)
			}
		}
	}
	for claimed := range 1 << 3 {
		found, votes := make([]node.Marker, 3), 0
		for i := range found {
			found[i] = storedMarker(testID, 0, "a - 0 3")
			if claimed&(1<<i) != 0 {
				found[i] = PlainClaim
			}
			if _, err := r.readMarker(found[i], 3); err != nil {
				checkRefusal(err, "plain")
			} else {
				votes++
			}
		}
		err := r.CheckClaims(found)
		if votes >= quorum.Majority(3) {
			checkRefusal(err, "cluster")
		} else if err != nil {
			t.Errorf("claims %03b: both kinds are refused: %v", claimed, err)
		}
	}
}

// An audit reads the keys without claiming them.
func TestCheckClaimsAcceptsMissingKeys(t *testing.T) {
	missing := node.Marker{TTL: -2}
	for _, found := range [][]node.Marker{nil, {missing, missing, missing}, {storedMarker(testID, 0, "a - 0 3"), missing, missing}} {
		if err := testRules.CheckClaims(found); err != nil {
			t.Errorf("%v: %v", found, err)
		}
	}
}
