package storetest

import (
	"time"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
)

// model specifies the expected behavior of one record. It shares no code with
// any store. Its clock advances only through elapse.
type model struct {
	now time.Duration

	exists     bool
	print      fingerprint.Print
	state      idempotency.State
	owner      idempotency.Token
	attempt    int64
	priorState idempotency.State // state before the last takeover, or zero
	leaseUntil time.Duration     // when the record becomes eligible for takeover
	expires    time.Duration
	response   string
}

// isOwnedBy reports whether the record belongs to owner and is in one of states.
func (m *model) isOwnedBy(owner idempotency.Token, states ...idempotency.State) bool {
	for _, s := range states {
		if m.exists && m.owner == owner && m.state == s {
			return true
		}
	}
	return false
}

func (m *model) extendRetention(retention time.Duration) { m.expires = max(m.expires, m.now+retention) }

// elapse advances the model's clock by d.
func (m *model) elapse(d time.Duration) {
	m.now += d
	if m.exists && m.expires <= m.now {
		m.deleteRecord()
	}
}

func (m *model) deleteRecord() { *m = model{now: m.now} }

// claim applies a claim and returns the expected outcome, attempt number and state.
func (m *model) claim(owner idempotency.Token, print fingerprint.Print) (idempotency.Outcome, int64, idempotency.State) {
	switch {
	case !m.exists:
		*m = model{now: m.now, exists: true, print: print}
	case m.print != print:
		return idempotency.Mismatch, 0, 0
	case m.state == idempotency.StateSuccess:
		return idempotency.Replay, m.attempt, m.state
	case m.isOwnedBy(owner, idempotency.StateInProgress): // a repeated claim is not a new attempt
		return m.grantLease(owner)
	case m.leaseUntil > m.now && m.state == idempotency.StateInProgress:
		return idempotency.InProgress, m.attempt, m.state
	case m.leaseUntil > m.now:
		return idempotency.Undecided, m.attempt, m.state
	default:
		m.priorState = m.state
	}
	m.attempt++
	return m.grantLease(owner)
}

// grantLease gives owner a new lease and returns the results of its claim.
func (m *model) grantLease(owner idempotency.Token) (idempotency.Outcome, int64, idempotency.State) {
	m.state = idempotency.StateInProgress
	m.owner = owner
	m.leaseUntil = m.now + lease
	m.extendRetention(retention)
	if m.priorState != 0 {
		return idempotency.Takeover, m.attempt, m.priorState
	}
	return idempotency.Created, m.attempt, m.state
}

func (m *model) renew(owner idempotency.Token) error {
	if !m.isOwnedBy(owner, idempotency.StateInProgress) {
		return idempotency.ErrLeaseLost
	}
	m.leaseUntil = m.now + lease
	m.extendRetention(retention)
	return nil
}

func (m *model) complete(owner idempotency.Token, response string) (idempotency.Completion, error) {
	done := idempotency.Stored
	switch {
	case !m.exists:
		*m = model{now: m.now, exists: true, print: printX, owner: owner, attempt: 1}
		done = idempotency.Restored
	case m.isOwnedBy(owner, idempotency.StateSuccess):
		return idempotency.AlreadyStored, nil
	case m.owner != owner:
		return 0, idempotency.ErrLeaseLost
	}
	m.state, m.response = idempotency.StateSuccess, response
	m.extendRetention(retention)
	return done, nil
}

func (m *model) markUnknown(owner idempotency.Token) error {
	if !m.isOwnedBy(owner, idempotency.StateInProgress, idempotency.StateUnknown) {
		return idempotency.ErrLeaseLost
	}
	m.state, m.leaseUntil = idempotency.StateUnknown, m.now+pause
	m.extendRetention(retention)
	return nil
}

func (m *model) abandon(owner idempotency.Token, reconciled bool) error {
	switch {
	case !m.exists || m.isOwnedBy(owner, idempotency.StateUnknown):
		return nil
	case !m.isOwnedBy(owner, idempotency.StateInProgress):
		return idempotency.ErrLeaseLost
	case m.priorState == 0 || reconciled:
		m.deleteRecord()
	default:
		m.state, m.leaseUntil = idempotency.StateUnknown, m.now
	}
	return nil
}

func (m *model) resolve(attempt int64, happened bool) error {
	switch {
	case !m.exists || m.state != idempotency.StateUnknown || m.attempt != attempt:
		return idempotency.ErrNotUnknown
	case !happened:
		m.deleteRecord()
	default:
		m.state, m.owner, m.response = idempotency.StateSuccess, "", "by hand"
		m.extendRetention(retention)
	}
	return nil
}
