package respfake

import "strings"

var errCrossSlot = failure("CROSSSLOT Keys in request don't hash to the same slot")

// oneSlot reports whether all keys hash to the same cluster slot.
func oneSlot(keys []string) bool {
	for i := 1; i < len(keys); i++ {
		if slot(keys[i]) != slot(keys[0]) {
			return false
		}
	}
	return true
}

// slot returns the cluster slot of key. If key has a hash tag, that is,
// nonempty text between the first "{" and the next "}", only the tag is hashed.
func slot(key string) int {
	if _, rest, found := strings.Cut(key, "{"); found {
		if tag, _, closed := strings.Cut(rest, "}"); closed && tag != "" {
			key = tag
		}
	}
	const slots = 16384
	return int(crc16(key)) % slots
}

// crc16 returns the CRC-16/XMODEM checksum of s (polynomial 0x1021, initial
// value 0).
func crc16(s string) uint16 {
	var crc uint16
	for _, b := range []byte(s) {
		crc ^= uint16(b) << 8
		for range 8 {
			carry := crc&0x8000 != 0
			crc <<= 1
			if carry {
				crc ^= 0x1021
			}
		}
	}
	return crc
}

// clusterInfo implements CLUSTER INFO. It reports only cluster_state and
// cluster_known_nodes.
func clusterInfo(x *call) any {
	if !x.srv.opt.Cluster {
		return failure("ERR This instance has cluster support disabled")
	}
	return verbatim("cluster_state:ok\r\ncluster_known_nodes:" + x.srv.info.field("cluster_known_nodes", x.now) + "\r\n")
}

func clusterKeySlot(x *call) any {
	if !x.srv.opt.Cluster && x.srv.opt.Valkey == "" {
		return failure("ERR This instance has cluster support disabled")
	}
	return slot(x.args[0])
}
