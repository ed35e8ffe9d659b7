// Package quorum counts votes and decides whether they form a majority. It is
// independent of keys, clients and time.
//
// Any two quorums of the same voters have at least one voter in common. All of
// the lock's guarantees depend on this property, so every client must require a
// majority of all voters, not just of the reachable ones.
package quorum

import "strconv"

// Majority returns the quorum size for n voters, n/2 + 1. It panics if n is not
// positive.
func Majority(n int) int {
	if n <= 0 {
		panic("quorum: voter count " + strconv.Itoa(n) + " is not positive")
	}
	return n/2 + 1
}

// A Vote is the result of a request to one voter. The zero value is [Pending].
type Vote uint8

const (
	// Pending means that the voter has not replied yet.
	Pending Vote = iota
	// Granted means that the voter accepted the request.
	Granted
	// Denied means that the voter rejected the request.
	Denied
	// Unknown means that the request was sent, but the caller is no longer
	// waiting for a definite reply. The voter may have applied the request or
	// may still apply it.
	Unknown
	// Unsent means that the request was never sent, so the voter cannot have
	// applied it.
	Unsent
)

// String returns the lowercase name of the vote, such as "granted".
func (v Vote) String() string {
	switch v {
	case Pending:
		return "pending"
	case Granted:
		return "granted"
	case Denied:
		return "denied"
	case Unknown:
		return "unknown"
	case Unsent:
		return "unsent"
	}
	return "Vote(" + strconv.Itoa(int(v)) + ")"
}

// An Outcome is the overall result of a set of votes. The zero value is [Open].
type Outcome uint8

const (
	// Open means that the outcome still depends on pending votes.
	Open Outcome = iota
	// Won means that a quorum granted the request.
	Won
	// Refused means that enough voters denied the request to rule out a quorum,
	// regardless of the other votes.
	Refused
	// Short means that the grants fell short of a quorum because too few voters gave a definite
	// reply, as in an outage. Unlike with Refused, the denials alone would not have ruled out a
	// quorum.
	Short
)

// String returns the lowercase name of the outcome, such as "won".
func (o Outcome) String() string {
	switch o {
	case Open:
		return "open"
	case Won:
		return "won"
	case Refused:
		return "refused"
	case Short:
		return "short"
	}
	return "Outcome(" + strconv.Itoa(int(o)) + ")"
}

// A Tally counts the voters for each kind of [Vote].
type Tally struct {
	Pending int // voters that have not replied yet
	Granted int // voters that accepted the request
	Denied  int // voters that rejected the request
	Unknown int // voters that may or may not have applied the request
	Unsent  int // voters to which the request was never sent
}

// Voters returns the total number of voters.
func (t Tally) Voters() int {
	return t.Pending + t.Granted + t.Denied + t.Unknown + t.Unsent
}

// Decide returns the outcome of the votes in t. If the result is not [Open],
// the pending votes cannot change it. Decide panics if t has no voters.
//
// The result is Open while pending votes could still complete a quorum. It also
// remains Open until they settle whether a failure is [Refused] or [Short],
// because callers must distinguish a lock held by another client from
// unreachable nodes.
func Decide(t Tally) Outcome {
	q := Majority(t.Voters())
	refusal := t.Voters() - q + 1 // minimum number of denials that rules out a quorum
	switch {
	case t.Granted >= q:
		return Won
	case t.Denied >= refusal:
		return Refused
	case t.Granted+t.Pending < q && t.Denied+t.Pending < refusal:
		return Short
	}
	return Open
}

// A Ballot collects one vote from each of a fixed set of voters. Once decided,
// its outcome never changes. It still records late votes so that the caller can
// tell which voters granted the request. A Ballot is not safe for concurrent
// use.
type Ballot struct {
	votes   []Vote
	tally   Tally
	outcome Outcome
}

// NewBallot returns a ballot for n voters, numbered from 0. It panics if n is
// not positive.
func NewBallot(n int) Ballot {
	Majority(n)
	return Ballot{votes: make([]Vote, n), tally: Tally{Pending: n}}
}

// Cast records v as the vote of voter i and returns the ballot's outcome. A
// second vote from the same voter is ignored, except that [Granted] or [Denied]
// replaces [Unknown]. Casting [Pending] has no effect.
func (b *Ballot) Cast(i int, v Vote) Outcome {
	old := b.votes[i]
	late := old == Unknown && (v == Granted || v == Denied)
	if v == Pending || (old != Pending && !late) {
		return b.outcome
	}
	b.votes[i] = v
	*b.tally.of(old)--
	*b.tally.of(v)++
	if b.outcome == Open {
		b.outcome = Decide(b.tally)
	}
	return b.outcome
}

// Outcome returns the current outcome. Any outcome other than [Open] is final.
func (b *Ballot) Outcome() Outcome { return b.outcome }

// Vote returns the vote of voter i.
func (b *Ballot) Vote(i int) Vote { return b.votes[i] }

// Tally returns the vote counts, including votes cast after the outcome was
// decided.
func (b *Ballot) Tally() Tally { return b.tally }

func (t *Tally) of(v Vote) *int {
	switch v {
	case Granted:
		return &t.Granted
	case Denied:
		return &t.Denied
	case Unknown:
		return &t.Unknown
	case Unsent:
		return &t.Unsent
	}
	return &t.Pending
}
