package redisnode

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
)

// A server need not disconnect a client whose credentials have expired or whose user has been
// reset. The connection must then be replaced, so that a CredentialsProvider is asked again.
// A new login may fail, so a connection is kept for as long as it can renew and release locks.

var errStaleLogin = errors.New("credentials no longer work")

// IsStaleLogin reports whether err has ended a connection so that the next one logs in with
// new credentials.
func IsStaleLogin(err error) bool { return errors.Is(err, errStaleLogin) }

// loginPause is how long a login is kept before it is checked, and between two checks.
const loginPause = time.Second

// deniedLockCommand matches an ACL's denial of a command that every lock needs.
var deniedLockCommand = regexp.MustCompile(`^NOPERM .* to run the '(set|get|eval|evalsha)' command`)

// rejectsLogin reports whether err denies a lock command to the connection's user, whatever
// its keys. The command has not run.
func rejectsLogin(err error) bool {
	if redis.HasErrorPrefix(err, "NOAUTH") {
		return true
	}
	return rediserr.Is(err) && deniedLockCommand.MatchString(err.Error())
}

// beginLoginCheck reports whether the connection has a provider and a check is due. If so,
// it postpones the next check.
func (c *redisConn) beginLoginCheck() bool {
	if !c.hasProvider {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if min(time.Since(c.opened), time.Since(c.loginChecked)) < loginPause {
		return false
	}
	c.loginChecked = time.Now()
	return true
}

// checkLogin ends the connection with errStaleLogin if its user cannot run scripts. It calls
// a script that does not exist; key only lets a proxy route the call.
func (c *redisConn) checkLogin(key string) error {
	return c.roundTrip(func(b []byte) []byte {
		return appendCommand(b, "evalsha", strings.Repeat("0", 40), "1", key)
	}, func() error {
		v, err := c.socket.values.readReply()
		if err != nil {
			return err
		}
		if refusal := rediserr.Error(v.text); v.kind == valueError && rejectsLogin(refusal) {
			return fmt.Errorf("%w: %w", errStaleLogin, refusal)
		}
		return c.socket.values.skipElements(v)
	})
}
