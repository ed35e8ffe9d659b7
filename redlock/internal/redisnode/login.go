package redisnode

import (
	"cmp"
	"context"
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
// It is kept while it can renew and release locks. It is also kept until a new login works,
// because its user's rights may return.

// errStaleLogin ends a connection so that the next one logs in with new credentials.
var errStaleLogin = errors.New("credentials no longer work")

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

// checkLogin ends the connection with errStaleLogin if only a new login can run scripts.
// It does nothing without a provider, or unless a check is due.
func (c *redisConn) checkLogin(key string) error {
	if c.newLogin == nil || !c.checkingLogin.TryLock() {
		return nil
	}
	defer c.checkingLogin.Unlock()
	if min(time.Since(c.opened), time.Since(c.loginChecked)) < loginPause {
		return nil
	}
	c.loginChecked = time.Now()
	denial, err := c.tryScript(key)
	if denial == nil || !c.newLoginWorks(key) {
		return err
	}
	return c.closeAfterReplies(fmt.Errorf("%w: %w", errStaleLogin, denial))
}

// newLoginWorks reports whether a new connection can run scripts. Close interrupts it.
func (c *redisConn) newLoginWorks(key string) bool {
	trial, err := c.newLogin(c.background.ctx, c.limit)
	if err != nil {
		return false
	}
	defer trial.Close()
	defer context.AfterFunc(c.background.ctx, func() { trial.Close() })()
	denial, err := trial.(*redisConn).tryScript(key)
	return denial == nil && err == nil
}

// tryScript calls a script that does not exist, and returns the reply as denial if that rejects
// the login. key lets a proxy route the call.
func (c *redisConn) tryScript(key string) (denial, err error) {
	err = c.roundTrip(func(b []byte) []byte {
		return appendCommand(b, "evalsha", strings.Repeat("0", 40), "1", key)
	}, func() error {
		v, err := c.socket.values.readReply()
		if err != nil {
			return err
		}
		if v.kind == valueError && rejectsLogin(rediserr.Error(v.text)) {
			denial = rediserr.Error(v.text)
		}
		return c.socket.values.skipElements(v)
	})
	return denial, err
}

// closeAfterReplies ends the connection once all requests that were sent have their replies, so
// that no outcome is uncertain. Later requests fail unsent. It returns why.
func (c *redisConn) closeAfterReplies(why error) error {
	c.writing.Lock()
	c.writeErr = cmp.Or(c.writeErr, why)
	lastDone := c.lastDone
	c.writing.Unlock()
	<-lastDone
	c.closeWithError(why)
	return why
}
