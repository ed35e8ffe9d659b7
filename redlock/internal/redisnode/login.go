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

// A server need not disconnect a client whose credentials have expired or whose user has been reset.
// The connection must then be replaced, so that a CredentialsProvider is asked again.
//
// After a denial, a login check therefore opens a trial connection, and ends the old one only if the
// new login is better. The old one stays while it can renew and release locks. It also stays until a
// new login works, because its user's rights may return. A user that can run scripts may still lack
// the lock's keys or write commands, so the trial includes recent keys.
//
// A trial does not reveal every missing right, and an ordinary reconnect has no trial. A later
// connection is therefore unproven until it has released a lock: any ACL denial prompts a check.

// errStaleLogin ends a connection so that the next one logs in with new credentials.
var errStaleLogin = errors.New("credentials no longer work")

// loginCheckInterval is the least time before a connection's first login check, and between two.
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

// isACLDenial reports whether err is any denial by an ACL, also of a command within a script.
func isACLDenial(err error) bool { return aclDenial.MatchString(err.Error()) }

// defaultLoginWait is loginChecks.wait by default. It is too short to make a reply overdue.
const defaultLoginWait = 20 * time.Millisecond

// loginChecks is the state with which a connection tests, after a denial, whether a new login would
// have rights that it lacks. It is zero if a new login cannot differ.
type loginChecks struct {
	pending     chan loginCheck // passes a check to the watch; nil if there is no watch
	wait        time.Duration   // how long a denied batch may take, including its round trip and check
	hasProvider bool            // the login comes from a CredentialsProvider, rather than OnConnect
	history     *loginHistory   // the node's recent writes, whose keys a new login is tried on
	unproven    atomic.Bool     // the user may be new and has released no lock, so any ACL denial is checked
	lackedKeys  atomic.Bool     // the latest check rejected a new login only for lack of access to keys

	mu     sync.Mutex // guards latest
	latest loginCheck // the running or most recent check
}

// A loginCheck is one test of whether a new login has rights that a connection lacks.
type loginCheck struct {
	key   string        // key of the denied operation; empty for a health check
	began time.Time     // when the check was requested
	early bool          // it began within loginCheckInterval of the previous check
	done  chan struct{} // closed when the check has ended
}

// watchLogin adds the watch that runs c's login checks, if a new login to n could differ from c's. A
// check ends the connection with errStaleLogin if findBetterLogin succeeds.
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

// mayMissHookUserReset reports whether c needs login checks because OnConnect may have logged in a
// user whose reset would go unnoticed. Without INFO, health checks use PING and tolerate its denial.
func (c *redisConn) mayMissHookUserReset() bool {
	isDirect := c.peer.ID != 0 || aclDenial.MatchString(c.peer.Untold) // behind a proxy, a check could reach a hung shard
	return c.opts.OnConnect != nil && c.peer.RunID == "" && isDirect
}

// needsCheckAfter reports whether errReply, the reply to an operation, calls for a login check.
func (l *loginChecks) needsCheckAfter(errReply error) bool {
	if l.unproven.Load() && isACLDenial(errReply) {
		return true
	}
	return l.hasProvider && rejectsLogin(errReply)
}

// findBetterLogin reports whether c should be replaced because a new login to n has a right that c
// needs but lacks, and why. key is that of the denied operation, or empty for a health check.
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
	if !c.login.hasProvider {
		// Require all granted keys: a busy connection might never leave a user that lacks some.
		return ownDenial, trial.maySetAll(w.granted)
	}
	// Also accept a login that cannot set the last granted key: the application may have stopped
	// locking, or changed its keys along with its user.
	onlyInspects := key != "" && w.lastSent.Before(quietSince) && trial.mayRun("pttl", key)
	found = keepsKey || onlyInspects || slices.ContainsFunc(w.keys, trial.maySet)
	c.login.lackedKeys.Store(!found)
	return ownDenial, found
}

// tryOwnLogin sends a harmless command on c, and returns the reply if that rejects c's login. It
// drops I/O errors, which have already ended the connection.
func (c *redisConn) tryOwnLogin(key string) (denial error) {
	if c.login.hasProvider {
		denial, _ = c.tryScript(key)
	} else {
		denial, _ = c.tryCommand(rejectsLogin, "get", "") // a user that can still read has not been reset
	}
	return denial
}

// denialSeemsUnintended reports whether an ACL's denial of key is a reason to try a new login,
// although c's own still works. c must be unproven: its user may be new and has released no lock. A
// user that lacks key, but may set all recently granted keys, is taken to be limited on purpose.
func (c *redisConn) denialSeemsUnintended(key string, w writeHistory) bool {
	if key == "" || len(w.keys) == 0 || !c.login.unproven.Load() {
		return false
	}
	return len(w.granted) == 0 || !c.maySetAll(w.granted) || c.maySet(key)
}

// startIfDue starts a login check and returns true, unless one is running or began within
// loginCheckInterval. If a new login lacked only keys, one check for another key may start early.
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

// checkLogin starts a login check for a denied batch, if one is due, and waits briefly. It returns an
// error if the login proved stale, so that the batch is resent. A slower check helps later batches.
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

// maySetAll reports whether c's user may acquire each of keys.
func (c *redisConn) maySetAll(keys recentKeys) bool {
	return !slices.ContainsFunc(keys, func(key string) bool { return !c.maySet(key) })
}

// mayRun sends the command args, and reports whether it got a reply other than an ACL's denial.
func (c *redisConn) mayRun(args ...string) bool {
	denial, err := c.tryCommand(isACLDenial, args...)
	return denial == nil && err == nil
}

// tryScript tests whether c's user may run scripts, by calling one that does not exist. It returns
// the reply as denial if that rejects the login. key lets a proxy route the call.
func (c *redisConn) tryScript(key string) (denial, err error) {
	return c.tryCommand(rejectsLogin, "evalsha", strings.Repeat("0", 40), "1", key)
}

// tryCommand sends the command args, and returns its error reply as denial if isDenial accepts it.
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

// closeAfterReplies ends the connection once all pipelines that were sent have their replies, so
// that no outcome is uncertain. Later pipelines fail unsent.
func (c *redisConn) closeAfterReplies(why error) {
	c.writing.Lock()
	c.writeErr = cmp.Or(c.writeErr, why)
	lastDone := c.lastDone
	c.writing.Unlock()
	<-lastDone
	c.closeWithError(why)
}
