package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/fence"
	"github.com/quorumlock/quorumlock/internal/harness/history"
	"github.com/quorumlock/quorumlock/redlock"
)

// A worker is a client that repeatedly acquires a lock, writes to the resource
// and releases the lock.
type worker struct {
	Settings
	number int
	locker *redlock.Locker
	store  store
	file   io.Writer
	rng    *rand.Rand

	lease   int   // sequence number of the current cycle
	lastErr error // error of the last failed acquisition
}

func newWorker(s Settings, number int, l *redlock.Locker, resource *redis.Client, file io.Writer) *worker {
	return &worker{
		Settings: s, number: number, locker: l, store: store{resource}, file: file,
		rng: rand.New(rand.NewPCG(s.Seed, uint64(number))),
	}
}

// releaseTimeout limits the duration of a Release call.
const releaseTimeout = 10 * time.Second

// work runs lock cycles until ctx is canceled, then logs the cycle count and the last
// acquisition error.
func (w *worker) work(ctx context.Context) {
	for pause(ctx, w.upTo(w.Pause)) {
		w.cycle(ctx)
	}
	log.Printf("client %d: %d cycles; last error: %v", w.number, w.lease, w.lastErr)
}

func (w *worker) upTo(d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return time.Duration(w.rng.Int64N(int64(d)))
}

// pause waits for d or until ctx is canceled, and reports whether ctx is still
// active.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

func (w *worker) cycle(ctx context.Context) {
	w.lease++
	key := w.Keys[w.rng.IntN(len(w.Keys))]
	w.record(history.Event{Op: history.OpAcquire, Key: key})
	acquire := w.locker.Acquire
	if w.rng.IntN(8) == 0 {
		acquire = w.locker.TryAcquire
	}
	lease, err := acquire(ctx, key)
	if err != nil {
		w.lastErr = err
		w.record(history.Event{Op: history.OpAcquire, Outcome: history.Fail, Key: key})
		return
	}
	w.record(history.Event{
		Op: history.OpAcquire, Outcome: history.OK, Key: key,
		Token: lease.Token().Digest(), Fence: lease.Fence(), Until: w.until(lease),
	})

	// Finish the write and the release even during shutdown.
	after := context.WithoutCancel(ctx)
	hold := w.upTo(w.Hold)
	if w.Work == Append && w.rng.IntN(32) == 0 {
		hold = w.TTL + w.TTL/2
		lease.KeepAlive()
	}
	element := fmt.Sprintf("%d.%d", w.number, w.lease)
	if w.Work == Append {
		w.hold(ctx, lease, hold/2)
		w.change(key, element, func() error { return w.store.append(after, key, lease.Fence(), element) })
		w.hold(ctx, lease, hold/2)
	} else {
		w.update(ctx, lease, hold, element)
	}
	if lease.Context().Err() != nil {
		w.record(history.Event{Op: history.OpLost, Key: key})
	}

	w.record(history.Event{Op: history.OpRelease, Key: key})
	inTime, cancel := context.WithTimeout(after, releaseTimeout)
	defer cancel()
	outcome := history.OK
	if err := lease.Release(inTime); errors.Is(err, redlock.ErrLost) {
		outcome = history.Fail
	} else if err != nil {
		outcome = history.Unknown
	}
	w.record(history.Event{Op: history.OpRelease, Outcome: outcome, Key: key})
}

// update performs a read-modify-write. Like a typical application, it checks
// the lease before writing, so it cannot detect an expiry between the check and
// the write.
func (w *worker) update(ctx context.Context, lease *redlock.Lease, hold time.Duration, element string) {
	after := context.WithoutCancel(ctx)
	key, f := lease.Key(), lease.Fence()
	list, err := w.store.read(after, w.Work, key, f)
	if err != nil || lease.Context().Err() != nil {
		return
	}
	w.change(key, element, func() error {
		pause(after, hold)
		return w.store.write(after, w.Work, key, f, list, element)
	})
}

// change calls do to modify the resource, and records the call and its outcome
// in the history.
func (w *worker) change(key, element string, do func() error) {
	w.record(history.Event{Op: history.OpAppend, Key: key, Element: element})
	outcome := history.OK
	if err := do(); errors.Is(err, fence.ErrStale) {
		outcome = history.Fail
	} else if err != nil {
		outcome = history.Unknown
	}
	w.record(history.Event{Op: history.OpAppend, Outcome: outcome, Key: key, Element: element})
}

// hold waits until d has elapsed or ctx or the lease's context is canceled. It
// polls the lease and records each extension, so that the history has the
// validity that the holder observed.
func (w *worker) hold(ctx context.Context, lease *redlock.Lease, d time.Duration) {
	const look = 50 * time.Millisecond
	known := w.until(lease)
	for end := Now() + d; ; {
		left := end - Now()
		select {
		case <-lease.Context().Done():
			return
		default:
		}
		if left <= 0 || !pause(ctx, min(left, look)) {
			return
		}
		if now := w.until(lease); lease.Remaining() > 0 && now > known+time.Millisecond {
			known = now
			w.record(history.Event{Op: history.OpExtend, Outcome: history.OK, Key: lease.Key(), Until: now})
		}
	}
}

// until returns the time at which l expires, on the clock of [Now]. It retries
// until the clock readings before and after Remaining are less than 1 ms apart,
// because a process pause between them would overstate the validity.
func (w *worker) until(l *redlock.Lease) time.Duration {
	for {
		before := Now()
		left := l.Remaining()
		if after := Now(); after-before < time.Millisecond {
			if w.Rate != 0 {
				left = time.Duration(float64(left) / w.Rate) // convert to host time
			}
			return after + left
		}
	}
}

func (w *worker) record(e history.Event) {
	e.At, e.Client, e.Lease = Now(), w.number, w.lease
	if err := history.Write(w.file, e); err != nil {
		fatal(err) // an incomplete history cannot be checked
	}
}
