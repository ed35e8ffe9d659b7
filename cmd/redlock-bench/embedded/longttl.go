package embedded

import (
	"bufio"
	"bytes"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/alicebob/miniredis/v2/server"
)

// longestTTL is the longest TTL, in milliseconds, that is passed to miniredis. It stores
// a TTL in a time.Duration, which the TTL of a locker's marker key can overflow.
const longestTTL = int64(100 * 365 * 24 * time.Hour / time.Millisecond)

// longTTLs extends SET PX and PTTL to TTLs above longestTTL (100 years), which could overflow in
// miniredis. It ignores the database number, because lockers use only one.
type longTTLs struct {
	excess    sync.Map // by key, the milliseconds (int64) that were cut off its last overlong TTL; PTTL adds them back
	forwarded sync.Map // the internal peers that are asking miniredis for its own PTTL, which must not be intercepted
}

// handle runs a SET PX or PTTL whose TTL is too long for miniredis, and reports whether it did.
func (l *longTTLs) handle(s *server.Server, p *server.Peer, command string, args []string) bool {
	switch {
	case command == "SET" && len(args) == 4 && strings.EqualFold(args[2], "PX"):
		ttl, err := strconv.ParseInt(args[3], 10, 64)
		if err != nil || ttl <= longestTTL {
			return false
		}
		l.excess.Store(args[0], ttl-longestTTL)
		s.Dispatch(p, []string{command, args[0], args[1], "PX", strconv.FormatInt(longestTTL, 10)})
		return true
	case command == "PTTL" && len(args) == 1:
		excess, long := l.excess.Load(args[0])
		if _, again := l.forwarded.Load(p); again || !long {
			return false
		}
		reply := l.forward(s, p, command, args[0])
		// A short TTL means that the key was overwritten after the long SET, so excess does not apply.
		if ttl, err := strconv.ParseInt(strings.Trim(reply, ":\r\n"), 10, 64); err == nil && ttl > longestTTL/2 {
			reply = ":" + strconv.FormatInt(ttl+excess.(int64), 10) + "\r\n"
		}
		p.WriteRaw(reply)
		return true
	}
	return false
}

// forward has miniredis run a command on behalf of p, and returns the encoded reply.
// Calling miniredis' Go API instead would deadlock inside a script.
func (l *longTTLs) forward(s *server.Server, p *server.Peer, args ...string) string {
	var reply bytes.Buffer
	inner := server.NewPeer(bufio.NewWriter(&reply))
	inner.Ctx = p.Ctx
	l.forwarded.Store(inner, true)
	defer l.forwarded.Delete(inner)
	s.Dispatch(inner, args)
	inner.Flush()
	return reply.String()
}
