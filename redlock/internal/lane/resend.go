package lane

import (
	"errors"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// A connection can fail while its node is healthy: a load balancer or server timeout closes it when
// idle, or a firewall silently drops it. Requests in flight therefore do not fail with their
// connection. They are resent on the next one. Lock tokens make the operations idempotent. An
// operation that sets a token is resent only if the old connection's commands can no longer run.
// Otherwise its caller can repeat it with a new token; see IsCutOff.

// shouldResend reports whether to resend req because err ended the connection before its reply
// arrived. A request is resent only once, since it may itself be causing the failures. Lane.mu must
// be held.
func (req *Request) shouldResend(reply *node.Reply, err error) bool {
	silent := reply.Vote == quorum.Unknown && errors.Is(err, reply.Err)
	return silent && !req.cleanup && !req.resent && !req.noResend
}

// toleratesDelayedCopy reports whether req may be resent although the node may yet execute its
// first copy. Lane.mu must be held.
func (req *Request) toleratesDelayedCopy() bool {
	switch req.Op.Kind {
	case node.OpExtend, node.OpInspect:
		return true
	case node.OpRelease:
		// Do not resend it while its acquire may still run: the reply would not prove that the key is gone.
		return req.TokenState != nil && !req.TokenState.mayOutliveRelease()
	}
	return false
}

// A cutOffError is the failure of a request that lost its connection, and was not resent on the next.
type cutOffError struct{ error }

func (e cutOffError) Unwrap() error { return e.error }

// IsCutOff reports whether err, from a reply, means that the request's connection has failed but its
// node has not: the lane has a new connection, on which it could not resend the request.
func IsCutOff(err error) bool {
	_, ok := err.(cutOffError)
	return ok
}

// resend moves the requests that got no reply on the previous connection to the front of the queue.
// Canceled requests fail instead, as do those that must not run twice if that connection could not be
// killed. resend returns the failed requests. l.mu must be held.
func (l *Lane) resend(previous fate, now clock.Instant) (failed []*Request) {
	var resends []*Request
	for _, req := range l.unanswered {
		unsafeToResend := previous == unkillable && !req.toleratesDelayedCopy()
		if unsafeToResend || req.noResend {
			l.finishRequest(req, &node.Reply{Vote: quorum.Unknown, Err: cutOffError{l.reason}}, true, l.sinceStart(now))
			failed = append(failed, req)
			continue
		}
		req.resent = true
		resends = append(resends, req)
	}
	l.unanswered = nil
	for _, req := range l.queue {
		if req.state == queued && req.Op.Kind == node.OpRelease && req.TokenState != nil && req.TokenState.mayOutliveRelease() {
			l.scheduleCleanup(req.TokenState, l.sinceStart(now)) // the acquire may run after this release
		}
	}
	l.queue = append(resends, l.queue...)
	return failed
}

// ResendMayRun reports whether ts's acquire was sent twice and the node may still run
// the second copy. It could then set the key again after another client deleted it.
func (l *Lane) ResendMayRun(ts *TokenState) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return ts.acquire.resent && ts.acquire.Op.Kind == node.OpAcquire && ts.maySetLater()
}
