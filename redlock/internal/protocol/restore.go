package protocol

import (
	"slices"

	"github.com/quorumlock/quorumlock/quorum"
)

// A KeyStatus is what one node's reply to an extension says about the lease's key.
type KeyStatus uint8

const (
	// Silent means that there is no reply, or none that counts.
	Silent KeyStatus = iota
	// Kept means that the node extended the key, and that no request to set the
	// key was outstanding when the extension started.
	Kept
	// Gained means that the node extended the key, but may have received it only
	// after the extension started.
	Gained
	// Missing means that the node lacks the key, and either has not confirmed it
	// or has since restarted or been quarantined.
	Missing
	// Vanished means that the node lacks a key that it had confirmed. The key has
	// expired or was deleted.
	Vanished
)

// isGrant reports whether the node extended the key.
func (f KeyStatus) isGrant() bool { return f == Kept || f == Gained }

// A Placement records what a lease knows about its key on each node, and decides
// where the key may be restored. Extensions are numbered from 1, and the acquire
// is 0. A Placement is not safe for concurrent use.
//
// A lease must survive the failure of a minority, so it restores its key even after an extension
// that found no quorum. But it must end if an operator deletes the key, so restores alone must never
// add up to a quorum. A node on which the key was set or extended in or after the anchor therefore
// does not get a vanished key back. PROOFS.md in package fencemodel has the proof.
type Placement struct {
	Latest int           // number of the latest extension that has started
	Anchor int           // number of the latest round that found the key on a quorum at one instant
	Nodes  []NodeHistory // for each node, the rounds that last set, extended or missed the key there
}

// A NodeHistory records in which rounds a lease's key was last set, extended and missed on one node.
// The acquire is round 0, and extensions are numbered from 1.
type NodeHistory struct {
	Extended int // latest extension that the node granted
	Anchored int // number of the latest anchor in which the node extended a key that it already had (Kept)
	Restored int // number of the latest extension when the node's last restore was queued; zero if none
	Vanished int // latest extension that found the key expired or deleted; zero if a later one found it Missing
}

// lastWritten returns the latest round in which the key was set or extended.
func (n NodeHistory) lastWritten() int { return max(n.Extended, n.Restored) }

// Begin returns the number of an extension that is about to start.
func (p *Placement) Begin() int {
	p.Latest++
	return p.Latest
}

// Record updates p with what an extension has found so far, one KeyStatus per node.
// Call it again as more replies arrive.
func (p *Placement) Record(extension int, found []KeyStatus) {
	kept := 0
	for i, f := range found {
		n := &p.Nodes[i]
		if n.Restored >= extension {
			continue // the reply may be from before or after that restore
		}
		switch f {
		case Kept:
			kept++
			fallthrough
		case Gained:
			n.Extended = max(n.Extended, extension)
		case Vanished:
			n.Vanished = max(n.Vanished, extension)
		case Missing:
			if extension > n.Vanished {
				n.Vanished = 0 // a quarantine may begin only after the reply that revealed the loss
			}
		}
	}
	if kept < quorum.Majority(len(found)) || extension < p.Anchor {
		return
	}
	p.Anchor = extension
	for i, f := range found {
		if f == Kept {
			p.Nodes[i].Anchored = extension
		}
	}
}

// MayRestore reports whether a lease that is still valid may set its key again on node i. found must
// have been passed to Record, and votes is the extension's tally.
func (p *Placement) MayRestore(extension int, found []KeyStatus, votes quorum.Tally, i int) bool {
	switch {
	case found[i] != Missing && found[i] != Vanished, p.Nodes[i].Restored >= extension:
		return false
	case quorum.Decide(votes) == quorum.Refused:
		return false
	case !p.isConfirmed(found):
		return false
	case found[i] == Vanished && p.isRecent(p.Nodes[i]):
		return false
	}
	// Restore nothing while the key has vanished from a node on which it cannot have expired yet. An
	// operator may have deleted it on a majority, of which the lease sees only that node.
	return !slices.ContainsFunc(p.Nodes, func(n NodeHistory) bool { return p.isRecent(n) && n.Vanished > n.lastWritten() })
}

// MayRetryRestore reports whether a restore that node i has denied after the given extension may be
// sent again. It may until the next extension starts: that is the same as a delayed first restore.
func (p *Placement) MayRetryRestore(extension, i int) bool {
	return extension == p.Latest && p.Nodes[i].Restored == extension
}

// isConfirmed reports whether found shows that some node has extended a key that it has had since
// the anchor. If not, the key may have been deleted on all nodes, and must not be restored.
func (p *Placement) isConfirmed(found []KeyStatus) bool {
	for i, f := range found {
		if n := p.Nodes[i]; f.isGrant() && n.Anchored == p.Anchor && (n.Restored == 0 || n.Restored < p.Anchor) {
			return true
		}
	}
	return false
}

// IsInconclusive reports whether the extension should be repeated: a quorum granted it and the key
// has vanished from a node, but it did not become the anchor, which would allow a restore there.
func (p *Placement) IsInconclusive(extension int, found []KeyStatus) bool {
	extended := 0
	for _, f := range found {
		if f.isGrant() {
			extended++
		}
	}
	return extended >= quorum.Majority(len(found)) && p.Anchor < extension && slices.Contains(found, Vanished)
}

// isRecent reports whether the key was set or extended on n in or after the
// anchor. It is then not expected to expire before the anchor's validity ends.
func (p *Placement) isRecent(n NodeHistory) bool { return n.lastWritten() >= p.Anchor }

// Restore records that a restore has been queued for node i.
func (p *Placement) Restore(i int) { p.Nodes[i].Restored = p.Latest }
