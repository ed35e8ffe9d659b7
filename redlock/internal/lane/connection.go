package lane

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

const (
	// IdlePing is how long a lane lets its connection lie before it asks
	// whether the node is still there.
	IdlePing = 5 * time.Second
	// Between two attempts to connect.
	FirstPause, LaterPause = 50 * time.Millisecond, 100 * time.Millisecond
	// … and to a node that was there, and is no voter.
	BarredPause = time.Second
)

// Run keeps the lane connected and its flights going, until it is closing and
// has nothing left to do, or ctx is done, which cuts its connection. The
// Locker waits for it.
func (l *Lane) Run(ctx context.Context) {
	ctx, hangUp := context.WithCancel(ctx)
	defer hangUp()
	l.mu.Lock()
	l.hangUp = hangUp
	l.mu.Unlock()
	timer := l.Clock.NewTimer(IdlePing)
	defer timer.Stop()
	defer func() {
		if l.successor != nil {
			l.successor.Close()
		}
	}()
	for {
		err := l.connectAndServe(ctx, timer)
		if err == nil || l.isDrained() {
			return
		}
		if pause := l.markDisconnected(err, ctx.Err() != nil); pause > 0 {
			timer.Reset(pause)
			select {
			case <-timer.C():
			case <-ctx.Done():
			}
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// connectAndServe makes one connection and uses it until it ends, which is the
// error, or until there is nothing left to do.
func (l *Lane) connectAndServe(ctx context.Context, timer clock.Timer) error {
	if l.isDrained() {
		return nil
	}
	conn := l.successor
	if l.successor = nil; conn == nil {
		var err error
		if conn, err = l.Node.Connect(ctx, l.Limit); err != nil {
			return err
		}
	}
	defer conn.Close()
	// A Send ends with its socket, not with ctx.
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	peer := conn.Peer()
	if err := l.Admit(peer, l.Clock.Now()); err != nil {
		return notAdmitted{err}
	}
	left, err := killPrevious(ctx, conn, l.before)
	if err != nil {
		return err
	}
	now := l.Clock.Now()
	l.mu.Lock()
	l.replaceLink(left, l.before.RunID != peer.RunID, now)
	l.far, l.latency = peer.RoundTrip >= farLatency, peer.RoundTrip
	l.cannotKill = peer.ID == 0 || peer.RunID == "" || peer.RunID == l.before.RunID && left == atLarge
	given := l.resend(left, now)
	l.mu.Unlock()
	l.before = peer
	deliverReplies(given, nil, now)

	for f := &l.flights[0]; l.nextWake() == 0; { // what is to be released goes out before the lane takes new work
		l.fillFlight(conn, f)
		if err := l.send(ctx, conn, f); err != nil {
			return err
		}
	}
	l.markConnected()
	return l.serve(ctx, conn, timer)
}

// notAdmitted is why a lane takes no work although its node answers.
type notAdmitted struct{ error }

func (e notAdmitted) Unwrap() error { return e.error }

func isBarred(err error) bool { return errors.As(err, new(notAdmitted)) }

// killPrevious makes sure that nothing sent on the connection before is carried out
// from now on. A node that was stopped carries out what lies in its sockets
// when it goes on, also on sockets whose other end has closed; an acquire among
// it would outlive its own release.
//
// Only the process that the connection before reached knows it by its number:
// after a restart the numbers start anew, and the same one belongs to a stranger.
func killPrevious(ctx context.Context, conn node.Conn, before node.Peer) (fate, error) {
	now := conn.Peer()
	switch {
	case before.ID == 0 || before.RunID == "" || now.RunID == "":
		return atLarge, nil
	case before.RunID != now.RunID:
		return killed, nil // with the process
	}
	err := conn.Kill(ctx, before.ID)
	if errors.Is(err, errors.ErrUnsupported) {
		return atLarge, nil
	}
	return killed, err
}

// serve sends flights until the connection ends, or nothing is left to do.
func (l *Lane) serve(ctx context.Context, conn node.Conn, timer clock.Timer) error {
	ctx, end := context.WithCancelCause(ctx)
	var others sync.WaitGroup
	defer others.Wait()
	defer conn.Close()
	defer end(nil)
	// It does not matter which of them carries what, nor which meets the end.
	shuttle := func(f *flight) error {
		for f == &l.flights[0] || l.isFar() {
			more, err := l.nextFlight(ctx, conn, timer, f)
			if more {
				err = l.send(ctx, conn, f)
			}
			if err != nil {
				end(err)
				conn.Close() // what the others wait for does not come
				return context.Cause(ctx)
			}
			if !more {
				return nil
			}
		}
		return nil
	}
	others.Go(func() { l.watchForStall(ctx, conn, end) })
	if l.isFar() {
		for i := range l.flights[1:] {
			others.Go(func() { shuttle(&l.flights[1+i]) })
		}
	}
	return shuttle(&l.flights[0])
}

// nextFlight waits until there is something to send, and puts it into f. It reports false
// when nothing is left to do, or when ctx is done, which is the error.
func (l *Lane) nextFlight(ctx context.Context, conn node.Conn, timer clock.Timer, f *flight) (bool, error) {
	select {
	case l.sendLock <- struct{}{}:
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	defer func() { <-l.sendLock }()
	for {
		if l.maySend() {
			l.fillFlight(conn, f)
		}
		if len(f.calls) > 0 {
			return true, nil
		}
		if l.isDrained() {
			return false, nil
		}
		limit := l.nextWake()
		woken, err := l.waitForWork(ctx, conn, timer, limit)
		if err != nil {
			return false, err
		}
		if woken || limit < IdlePing || l.nextWake() < IdlePing {
			continue
		}
		l.mu.Lock()
		l.beginFlight(f, l.Clock.Now()) // a PING; it can hang like any flight
		l.mu.Unlock()
		return true, nil
	}
}

// send sends one flight and takes its answers.
func (l *Lane) send(ctx context.Context, conn node.Conn, f *flight) error {
	err := conn.Send(ctx, f.prepare())
	if err != nil {
		err = fmt.Errorf("connection ended: %w", err)
	}
	l.finishFlight(f, err)
	return err
}

// markConnected opens the lane for work.
func (l *Lane) markConnected() {
	l.mu.Lock()
	l.state, l.reason = working, nil
	l.since, l.served = l.Clock.Now(), false
	l.mu.Unlock()
	l.Changed(true, nil)
}

// markDisconnected takes the lane out of service, and returns how long to wait before the next
// connection is made. Where one that did its work has ended that is at once, and what is
// queued waits for it. cut: no more is to be made.
func (l *Lane) markDisconnected(err error, cut bool) time.Duration {
	now := l.Clock.Now()
	reason := err
	barred := isBarred(err)
	if !barred {
		reason = fmt.Errorf("not connected: %w", err)
	}
	l.mu.Lock()
	was := l.state
	// That it is no voter, whoever looks at its log wants to know, also if it was
	// away before.
	news := was == connecting || was == working || barred && !isBarred(l.reason)
	reconnects := was == working && !cut
	if reconnects {
		again := l.shortLived
		l.shortLived = !l.served && l.successor == nil && now.Lower(l.since) < LaterPause
		reconnects = !again || !l.shortLived // a node that ends them all is not asked without a pause
	}
	l.state, l.reason, l.since = down, reason, now
	var left []*Call
	if reconnects {
		l.state = reconnecting
	} else {
		l.queue, l.unanswered = append(l.unanswered, l.queue...), nil // there is no connection after it
		left = l.rejectQueued(now)
	}
	l.mu.Unlock()
	deliverReplies(left, reason, now)
	if news {
		l.Changed(false, err)
	}
	switch {
	case reconnects:
		return 0
	case barred:
		return BarredPause
	case was == down:
		return LaterPause
	}
	return FirstPause
}

// Close has Run return once nothing is queued or to be released any more.
func (l *Lane) Close() {
	l.mu.Lock()
	l.closing = true
	hangUp := l.hangUp
	l.mu.Unlock()
	if hangUp != nil && l.isDrained() {
		hangUp()
	}
	l.wakeUp()
}

// isDrained reports whether the lane is closing and has nothing left to do.
func (l *Lane) isDrained() bool {
	now := l.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropExpired(l.sinceStart(now))
	return l.closing && len(l.queue) == l.dead && len(l.cleanup) == 0 && l.underway == 0 && len(l.unanswered) == 0
}
