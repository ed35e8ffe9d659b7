package idempotency

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/internal/guardcall"
	"github.com/quorumlock/quorumlock/internal/storecall"
)

// A Driver carries out what a [Guard] decides. The driver of [New] owns records in a [Store] under
// a lease. That of pgstore.NewTxGuard keeps them in the operation's transaction.
//
// Applications do not need Driver, [Session], [Call], [Ending], [Open], [Guard.DoWith] or
// [Guard.Settings]. They are exported only for other packages of this module, and may change in any
// release. To keep records elsewhere, implement Store.
type Driver interface {
	// Begin returns the session for c, without I/O. Its error wraps [ErrInvalid].
	Begin(ctx context.Context, c *Call) (Session, error)

	// Lister returns the records for [Guard.Sweep], or an error wrapping [ErrInvalid].
	Lister() (Lister, error)

	// Transactional reports whether a record commits together with its operation's writes.
	Transactional() bool
}

// A Session is a [Driver]'s side of one [Call]. The Guard calls Claim, and repeats it while it waits
// as a duplicate. To execute the operation, it calls Start, Finish if the operation ran, and always Close.
type Session interface {
	// Claim tries to make r.Owner the owner of the record. polling says that a duplicate is waiting.
	Claim(ctx context.Context, r ClaimRequest, polling bool) (Claim, error)

	// Undo gives up the latest claim, if any, which has failed or made the caller the owner.
	Undo(ctx context.Context)

	// PollGroup returns what duplicates with one key must have in common to share their polls.
	PollGroup() fingerprint.Print

	// Retained returns how long after a poll its record is certain to be kept, unless the owner
	// frees it. last is that poll's result, InProgress. outage says that a later poll has failed.
	Retained(last Claim, outage bool) time.Duration

	// Start returns the execution's context, which ends with the ownership or after ExecTimeout. If
	// the operation must not run because of earlier attempts, it returns the call's ending instead.
	Start(ctx context.Context, claim Claim) (context.Context, *Ending)

	// Finish stores the outcome of an execution that has returned result and err, or has panicked.
	Finish(ctx context.Context, result Result, err error) Ending

	// Close frees what Start has taken, and runs whatever must follow the stored outcome.
	Close()
}

// A Call is one call of [Guard.DoWith], as a [Driver] sees it.
type Call struct {
	Request // its Key is that of the stored record
	guardcall.Options
	Config Config           // the Guard's settings, with Options.Window applied
	Calls  storecall.Caller // makes store calls, so that Guard.Wait waits for them

	rooms   *waitRooms // the Guard's waiting duplicates
	session Session
	ex      *Execution // the execution for the latest claim; nil before the first
}

// Encode returns the stored form of r, or of a tombstone if r exceeds [Config.MaxResponse].
func (c *Call) Encode(r Result) []byte { return c.Config.encodeResult(c.Key, r, c.Mark) }

// An Ending is the outcome of a [Call] that has owned its record.
type Ending struct {
	Result   Result // the result for Do to return
	Err      error  // the error for Do to return
	StoreErr error  // why the outcome may not be stored, or nil
}

// Open returns a Guard for the [Driver] d and its records. It applies the defaults to c, which the
// caller must have validated.
func Open(d Driver, records recordGetter, c Config) *Guard {
	c = c.withDefaults()
	return &Guard{
		driver: d, records: records, config: c, expiry: newExpirySchedule(records, c.Retention),
		calls: storecall.Caller{Tracker: new(storecall.Tracker), Clock: c.Clock, Grace: c.replyGrace(), Trace: c.Trace.called},
	}
}

// DoWith is [Guard.Do] with the options of package httpguard; see [Driver].
func (g *Guard) DoWith(ctx context.Context, r Request, o guardcall.Options, fn Func) (Result, Info, error) {
	c, err := g.newCall(ctx, r, o)
	if err != nil {
		return Result{}, Info{}, err
	}
	return g.serve(ctx, c, fn)
}

// Settings returns g's settings with defaults applied, and whether its [Driver] is transactional.
func (g *Guard) Settings() (c Config, transactional bool) { return g.config, g.driver.Transactional() }
