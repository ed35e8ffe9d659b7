package batchtest

import (
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/respfake"
)

// releaseInGo is release.lua for a fake server. It deletes each key that holds its lock token.
func releaseInGo(tx *respfake.Tx, keys, argv []string) any {
	ours, reply := compareFakeTokens(tx, keys, argv)
	tx.Del(ours...)
	if len(ours) == len(keys) {
		return len(ours)
	}
	return reply
}

// acquireInGo is acquire.lua for a fake server. It sets each free key and raises its fence counter.
func acquireInGo(tx *respfake.Tx, keys, argv []string) any {
	counterTTL, _ := strconv.Atoi(argv[len(argv)-1])
	var reply []any
	n, asProposed := len(keys)/2, 0
	for i := range n {
		lock, counter, argv := keys[i], keys[n+i], argv[3*i:]
		held := tx.MGet(lock)[0]
		count, ok := readFakeCounter(tx, counter)
		ttl, _ := strconv.Atoi(argv[1])
		proposed, _ := strconv.ParseInt(argv[2], 10, 64)
		switch {
		case held != nil && held != argv[0]:
			reply = append(reply, held)
		case !ok, held != nil && count == 0:
			reply = append(reply, -1)
		case held != nil:
			reply = append(reply, count)
		case tx.Set(lock, argv[0], respfake.SetOptions{NX: true, TTL: time.Duration(ttl) * time.Millisecond}):
			count = max(count+1, min(proposed, time.Now().Add(time.Second).UnixMicro()))
			tx.Set(counter, strconv.FormatInt(count, 10), respfake.SetOptions{TTL: time.Duration(counterTTL) * time.Millisecond})
			reply = append(reply, count)
			if count == proposed {
				asProposed++
			}
		default:
			reply = append(reply, 0)
		}
	}
	if asProposed == n {
		return n
	}
	return reply
}

// stampInGo is stamp.lua for a fake server. For each key that holds its lock token, it raises the
// fence counter to the given fencing token.
func stampInGo(tx *respfake.Tx, keys, argv []string) any {
	counterTTL, _ := strconv.Atoi(argv[len(argv)-1])
	var reply []any
	n := len(keys) / 2
	for i := range n {
		lock, counter, argv := keys[i], keys[n+i], argv[2*i:]
		held := tx.MGet(lock)[0]
		count, small := readFakeCounter(tx, counter)
		text, _ := tx.MGet(counter)[0].(string)
		fence, _ := strconv.ParseInt(argv[1], 10, 64)
		switch {
		case held == nil:
			reply = append(reply, 0)
		case held != argv[0]:
			reply = append(reply, held)
		case text == "", strings.Trim(text, "0123456789") != "":
			reply = append(reply, -1)
		case !small, count > fence:
			reply = append(reply, 0)
		default:
			tx.Set(counter, argv[1], respfake.SetOptions{TTL: time.Duration(counterTTL) * time.Millisecond})
			reply = append(reply, 1)
		}
	}
	return reply
}

// readFakeCounter returns the value of a fence counter, or 0 if it does not
// exist. It reports false if the value is not a number or is too large.
func readFakeCounter(tx *respfake.Tx, counter string) (int64, bool) {
	text, isText := tx.MGet(counter)[0].(string)
	if !isText {
		return 0, tx.Type(counter) == "none"
	}
	n, err := strconv.ParseUint(text, 10, 53)
	return int64(n), err == nil && n < 1<<53-1
}

// extendInGo is extend.lua for a fake server. For each key that holds its lock token, it raises the
// TTL and renews that of any fence counter.
func extendInGo(tx *respfake.Tx, keys, argv []string) any {
	n := len(argv) / 2
	locks, counters := keys[:n], keys[n:]
	ours, reply := compareFakeTokens(tx, locks, argv)
	for i, key := range locks {
		ttl, err := strconv.ParseInt(argv[n+i], 10, 64)
		if err != nil {
			return err
		}
		if reply[i] == 1 && tx.PTTL(key) < ttl {
			tx.PExpire(key, ttl)
		}
		if reply[i] == 1 && len(counters) > 0 {
			text, _ := tx.MGet(counters[i])[0].(string)
			if _, err := strconv.ParseUint(text, 10, 53); err == nil {
				ms, _ := strconv.ParseInt(argv[2*n], 10, 64)
				tx.PExpire(counters[i], ms)
			}
		}
	}
	if len(ours) == n {
		return n
	}
	return reply
}

// compareFakeTokens implements the token check of release.lua and extend.lua.
// It returns the keys whose tokens match, and the script's reply for each key.
func compareFakeTokens(tx *respfake.Tx, keys, tokens []string) (ours []string, reply []any) {
	for i, held := range tx.MGet(keys...) {
		switch held {
		case tokens[i]:
			ours = append(ours, keys[i])
			reply = append(reply, 1)
		case nil:
			reply = append(reply, 0)
		default:
			reply = append(reply, held)
		}
	}
	return ours, reply
}
