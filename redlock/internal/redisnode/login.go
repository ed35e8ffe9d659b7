package redisnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/rediserr"
)

// A server need not disconnect a client whose credentials have expired or whose user has been
// reset. The connection must then be replaced, so that a CredentialsProvider is asked again.
// It is kept while it can renew and release locks. It is also kept until a new login works,
// because its user's rights may return. A user that can run scripts may still lack the lock's
// keys or write commands, so a new login is also tried on recent keys. Not every fault shows in a
// trial, and a reconnect has none, so a later connection stays in doubt until it has released a lock.

// errStaleLogin ends a connection so that the next one logs in with new credentials.
var errStaleLogin = errors.New("credentials no longer work")

// loginCheckInterval is how long a login is kept before it is checked, and between two checks.
const loginCheckInterval = time.Second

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

// aclDenial matches any denial by an ACL, also of a command in a script.
var aclDenial = regexp.MustCompile(`^NOPERM |ACL failure in script|user executing the script can't`)

func isACLDenial(err error) bool { return aclDenial.MatchString(err.Error()) }

// defaultLoginWait is too short for a lane to take a reply as overdue.
const defaultLoginWait = 20 * time.Millisecond

// loginChecks is the state of a connection's checks of its login. It is zero if there are none.
type loginChecks struct {
	pending     chan loginCheck
	wait        time.Duration // how long a denied batch may take, including its round trip
	hasProvider bool          // otherwise the login comes from OnConnect
	history     *loginHistory
	unproven    atomic.Bool // any denial by an ACL requests a check
	lackedKeys  atomic.Bool // the latest check found a login that lacks only the keys

	mu     sync.Mutex // guards latest
	latest loginCheck
}

type loginCheck struct {
	key   string
	began time.Time
	early bool // it began within loginCheckInterval of the previous check
	done  chan struct{}
}

// watchLogin makes c run the checks that checkLogin requests, if a new login to n could differ.
// A check ends the connection with errStaleLogin if findBetterLogin succeeds.
func (c *redisConn) watchLogin(n *redisNode) {
	c.login.hasProvider = c.opts.CredentialsProvider != nil || c.opts.CredentialsProviderContext != nil
	c.login.unproven.Store(n.logins.userMayChange.Load())
	if c.login.hasProvider {
		n.logins.userMayChange.Store(true)
	} else if !c.login.unproven.Load() && !c.mayMissHookUserReset() {
		return
	}
	c.login.pending = make(chan loginCheck, 1)
	c.login.wait = cmp.Or(n.loginWait, c.limit)
	c.login.history = n.logins
	c.login.latest.began = c.opened
	c.background.add(func(ctx context.Context) {
		for {
			select {
			case <-ctx.Done():
				return
			case check := <-c.login.pending:
				if denial, found := c.findBetterLogin(ctx, n, check.key); found {
					n.logins.userMayChange.Store(true)
					c.closeAfterReplies(fmt.Errorf("%w: %w", errStaleLogin, denial))
				}
				close(check.done)
			}
		}
	})
}

// mayMissHookUserReset reports whether OnConnect may have logged in a user whose reset a health
// check would tolerate, because it cannot use INFO.
func (c *redisConn) mayMissHookUserReset() bool {
	isDirect := c.peer.ID != 0 || aclDenial.MatchString(c.peer.Untold) // behind a proxy, a check could reach a hung shard
	return c.opts.OnConnect != nil && c.peer.RunID == "" && isDirect
}

// needsCheckAfter reports whether the error reply to an operation calls for a check.
func (l *loginChecks) needsCheckAfter(errReply error) bool {
	if l.unproven.Load() && isACLDenial(errReply) {
		return true
	}
	return l.hasProvider && rejectsLogin(errReply)
}

// findBetterLogin reports whether a new login to n has a right that c needs but lacks, and
// returns the reason. key is that of the denied operation, or empty for a health check.
func (c *redisConn) findBetterLogin(ctx context.Context, n *redisNode, key string) (reason error, found bool) {
	c.login.lackedKeys.Store(false)
	quietSince := time.Now().Add(-loginCheckInterval)
	ownDenial := c.tryOwnLogin(key)
	if ownDenial == nil && !c.denialSeemsUnintended(key, n.logins.snapshot()) {
		return nil, false
	}
	conn, err := n.Connect(ctx, c.limit)
	if err != nil {
		return nil, false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	trial := conn.(*redisConn)
	if denial, err := trial.tryScript(key); denial != nil || err != nil {
		return nil, false
	}
	w := n.logins.snapshot()
	keepsKey := w.lastGranted == "" || trial.maySet(w.lastGranted)
	if ownDenial == nil {
		return errors.New("an ACL denied an operation"), keepsKey && trial.maySet(key)
	}
	if !c.login.hasProvider { // a busy connection might never leave a user that lacks some keys
		return ownDenial, trial.maySetAll(w.granted)
	}
	// The application may have stopped locking, or changed its keys along with its user.
	onlyInspects := key != "" && w.lastSent.Before(quietSince) && trial.mayRun("pttl", key)
	found = keepsKey || onlyInspects || slices.ContainsFunc(w.keys, trial.maySet)
	c.login.lackedKeys.Store(!found)
	return ownDenial, found
}

// tryOwnLogin returns the server's reply if that rejects c's login. It drops other errors,
// which have ended the connection.
func (c *redisConn) tryOwnLogin(key string) (denial error) {
	if c.login.hasProvider {
		denial, _ = c.tryScript(key)
	} else {
		denial, _ = c.tryCommand(rejectsLogin, "get", "") // a user that can still read has not been reset
	}
	return denial
}

// denialSeemsUnintended reports whether c is in doubt, and the denial of key may not be intended. A user
// that lacks key, but may set those that were granted, is taken to be limited on purpose.
func (c *redisConn) denialSeemsUnintended(key string, w writeHistory) bool {
	if key == "" || len(w.keys) == 0 || !c.login.unproven.Load() {
		return false
	}
	return len(w.granted) == 0 || !c.maySetAll(w.granted) || c.maySet(key)
}

// startIfDue starts a check if one is due, and reports whether it did. If a new login lacked only
// the keys, one more check is due at once for another key.
func (l *loginChecks) startIfDue(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending == nil || !isClosed(l.latest.done) {
		return false
	}
	early := time.Since(l.latest.began) < loginCheckInterval
	mayBeEarly := l.lackedKeys.Load() && key != l.latest.key && !l.latest.early
	if early && !mayBeEarly {
		return false
	}
	l.latest = loginCheck{key, time.Now(), early, make(chan struct{})}
	l.pending <- l.latest
	return true
}

// checkLogin requests a check for a denied batch. It waits briefly, and returns an error if the
// login has proved stale, so that the batch is resent. A slower check helps only later batches.
func (c *redisConn) checkLogin(key string) error {
	if !c.login.startIfDue(key) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.login.wait-c.peer.RoundTrip)
	defer cancel()
	c.awaitLoginCheck(ctx)
	if err := c.closeReason(); errors.Is(err, errStaleLogin) {
		return err
	}
	return nil
}

// awaitLoginCheck waits until no check is running, ctx is done or Close is called.
func (c *redisConn) awaitLoginCheck(ctx context.Context) {
	c.login.mu.Lock()
	done := c.login.latest.done
	c.login.mu.Unlock()
	if done == nil {
		return
	}
	select {
	case <-done:
	case <-ctx.Done():
	case <-c.background.ctx.Done():
	}
}

// maySet reports whether c's user may acquire key. A server checks the ACL first, and then
// rejects the expiry, so the command has no effect.
func (c *redisConn) maySet(key string) bool {
	return key != "" && c.mayRun("set", key, "", "nx", "px", "invalid", "get")
}

func (c *redisConn) maySetAll(keys recentKeys) bool {
	return !slices.ContainsFunc(keys, func(key string) bool { return !c.maySet(key) })
}

func (c *redisConn) mayRun(args ...string) bool {
	denial, err := c.tryCommand(isACLDenial, args...)
	return denial == nil && err == nil
}

// tryScript calls a script that does not exist, and returns the reply as denial if that rejects
// the login. key lets a proxy route the call.
func (c *redisConn) tryScript(key string) (denial, err error) {
	return c.tryCommand(rejectsLogin, "evalsha", strings.Repeat("0", 40), "1", key)
}

func (c *redisConn) tryCommand(isDenial func(error) bool, args ...string) (denial, err error) {
	err = c.roundTrip(func(b []byte) []byte {
		return appendCommand(b, args...)
	}, func() error {
		v, err := c.socket.values.readReply()
		if err != nil {
			return err
		}
		if v.kind == valueError && isDenial(rediserr.Error(v.text)) {
			denial = rediserr.Error(v.text)
		}
		return c.socket.values.skipElements(v)
	})
	return denial, err
}

// closeAfterReplies ends the connection once all requests that were sent have their replies, so
// that no outcome is uncertain. Later requests fail unsent.
func (c *redisConn) closeAfterReplies(why error) {
	c.writing.Lock()
	c.writeErr = cmp.Or(c.writeErr, why)
	lastDone := c.lastDone
	c.writing.Unlock()
	<-lastDone
	c.closeWithError(why)
}
