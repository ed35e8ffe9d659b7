package redisnode

import (
	"errors"
	"regexp"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
)

// A sharding proxy may run a script on the shard of its first key, whatever the other keys
// are. No reply reveals that: a fenced acquire even succeeds on the wrong shard, which gives
// the lock two holders. The handshake must therefore decide whether keys can share a script.

// mayHideShards reports whether a Locker's keys may be on different servers behind one
// address. info and infoErr are the result of INFO, and idErr is the error of CLIENT ID.
// tagged means that all keys have the same hash tag.
func mayHideShards(info map[string]string, infoErr, idErr error, tagged bool) bool {
	hasInfo := infoErr == nil
	lacksRole := hasInfo && info["role"] == ""
	if isUnsupported(infoErr) || lacksRole {
		return true // like Envoy and Predixy, which honor hash tags only if configured to
	}
	if tagged {
		return false
	}
	// Kvrocks omits the same fields as a proxy, but is one process.
	proxied := hasInfo && isProxied(info) && productName(info) != "kvrocks"
	// Codis passes on a shard's INFO, but rejects CLIENT ID, as Alibaba Cloud does.
	return proxied || isUnsupported(idErr)
}

// isUnsupported reports whether err is an error other than an ACL's denial of the command. Such a
// rejection suggests a proxy, whereas a denial does not.
func isUnsupported(err error) bool { return err != nil && rediserr.Of(err) != rediserr.Command }

// isClusterProxy reports whether info comes from a proxy that serves the keys of a whole
// cluster, although it passes on a member's CLUSTER INFO. Envoy does that.
func isClusterProxy(info map[string]string) bool {
	return isClusterMode(info) && isProxied(info) && info["role"] == ""
}

// checkRandomShard is the health check behind Codis, which sends INFO to a random shard. It ends the
// connection unless that shard is the handshake's, with its role unchanged. Codis keeps its clients
// connected when a shard is replaced, and a replacement looks like any other shard.
func (c *redisConn) checkRandomShard() error {
	return c.roundTrip(func(b []byte) []byte {
		return appendCommand(b, "info")
	}, func() error {
		v, err := c.socket.values.readReply()
		if err != nil {
			return err
		}
		if v.kind == valueError {
			return rediserr.Error(v.text)
		}
		shard := peerFromInfo(parseInfo(string(v.text)))
		if shard.RunID != c.peer.RunID {
			return errors.New("proxy reports another run_id")
		}
		return c.checkReplication(shard)
	})
}

// proxyCrossSlot matches the replies that Alibaba Cloud and Huawei Cloud send for CROSSSLOT.
var proxyCrossSlot = regexp.MustCompile(`^ERR (\S+ command keys must (be )?in same slot|'.*' and '.*' not in the same slot)`)

// spansSlots reports whether err rejects a script because its keys are in different slots.
func spansSlots(err error) bool {
	if redis.HasErrorPrefix(err, "CROSSSLOT") {
		return true
	}
	return rediserr.Is(err) && proxyCrossSlot.MatchString(err.Error())
}
