package history

import (
	"fmt"
	"math"
	"time"
)

// An Overlap is a pair of holds on one key in which Second started before First
// ended. At most one of them is shared.
type Overlap struct{ First, Second Hold }

// never is later than any time in a run.
const never = time.Duration(math.MaxInt64)

// end returns when and why h ended: at the call of Release, the end of validity
// or the notification of a loss, whichever came first. The result of Release is
// irrelevant, because even a release with an unknown outcome may free the key
// immediately.
func (h *Hold) end() (at time.Duration, why string) {
	at, why = never, "never released"
	if h.Released != 0 {
		at, why = h.Released, "released"
	}
	if h.Lost != 0 && h.Lost < at {
		at, why = h.Lost, "lost"
	}
	if h.Until != 0 && h.Until < at {
		at, why = h.Until, "expired"
	}
	return at, why
}

// empty reports whether the lease had already expired when acquire returned, as
// can happen to a paused client. An empty hold overlaps nothing.
func (h *Hold) empty() bool { return h.Until != 0 && h.Until <= h.Acquired }

// broken reports whether h has impossible times or an invalid fencing token.
func (h *Hold) broken() bool { return h.whyBroken() != "" }

func (h *Hold) whyBroken() string {
	switch {
	case h.Released != 0 && h.Released < h.Acquired, h.Lost != 0 && h.Lost < h.Acquired:
		return "lease ended before it began"
	case h.Called > h.Acquired:
		return "acquire returned before it was called"
	case h.Fence != 0 && !h.Fence.Valid():
		return fmt.Sprintf("invalid fencing token %s", h.Fence)
	case h.Shared && (h.Fence != 0 || h.Slots != 0):
		return "shared lease has a fencing token or a slot"
	case h.Slots < 0, h.Slots == 0 && h.Semaphore != "":
		return fmt.Sprintf("semaphore has %d slots", h.Slots)
	}
	return ""
}

// String describes the holder, key and interval of h.
func (h Hold) String() string {
	at, why := h.end()
	verb := "had"
	if h.Shared {
		verb = "shared"
	}
	if at == never {
		return fmt.Sprintf("holder %d %s %q from %v (%s)", h.Holder, verb, h.Key, h.Acquired, why)
	}
	return fmt.Sprintf("holder %d %s %q from %v to %v (%s)", h.Holder, verb, h.Key, h.Acquired, at, why)
}

// String describes both holds and how early the second started.
func (o Overlap) String() string {
	text := fmt.Sprintf("two holders at once: %v, and holder %d got it at %v", o.First, o.Second.Holder, o.Second.Acquired)
	if at, _ := o.First.end(); at != never {
		text += fmt.Sprintf(", %v too early", at-o.Second.Acquired)
	}
	return text
}

// sweep returns the overlaps among one key's holds, which must be sorted by
// acquisition time. It compares each hold with the earlier conflicting hold that
// ends last, which suffices to detect any overlap. Each hold appears as Second at
// most once, so the result is no longer than the input.
func sweep(holds []*Hold) (overlaps []Overlap) {
	var all, exclusive span // the holds of each kind that end last
	for _, h := range holds {
		if h.empty() {
			continue
		}
		rival := all
		if h.Shared {
			rival = exclusive
		}
		if h.Acquired < rival.end && !rival.follows(h) {
			overlaps = append(overlaps, Overlap{*rival.hold, *h})
		}
		end, _ := h.end()
		if end > all.end {
			all = span{h, end}
		}
		if end > exclusive.end && !h.Shared {
			exclusive = span{h, end}
		}
	}
	return overlaps
}

// A span is a hold and the time at which it ended.
type span struct {
	hold *Hold
	end  time.Duration
}

// follows reports whether s is a later lease of h's holder. A coarse clock gives two such
// leases the same start, and the longer one is then sorted first.
func (s span) follows(h *Hold) bool {
	end, _ := h.end()
	return s.hold.Holder == h.Holder && end <= s.hold.Acquired
}
