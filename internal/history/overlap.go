package history

import (
	"fmt"
	"math"
	"time"
)

// An Overlap is a pair of holds on one key in which Second started before First
// ended.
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
	}
	return ""
}

// String describes the holder, key and interval of h.
func (h Hold) String() string {
	at, why := h.end()
	if at == never {
		return fmt.Sprintf("holder %d had %q from %v (%s)", h.Holder, h.Key, h.Acquired, why)
	}
	return fmt.Sprintf("holder %d had %q from %v to %v (%s)", h.Holder, h.Key, h.Acquired, at, why)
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
// acquisition time. It compares each hold with the earlier hold that ends last,
// which suffices to detect any overlap. Each hold appears as Second at most
// once, so the result is no longer than the input.
func sweep(holds []*Hold) (overlaps []Overlap) {
	var furthest *Hold
	var reaches time.Duration
	for _, h := range holds {
		if h.empty() {
			continue
		}
		if h.Acquired < reaches {
			overlaps = append(overlaps, Overlap{*furthest, *h})
		}
		if end, _ := h.end(); end > reaches {
			furthest, reaches = h, end
		}
	}
	return overlaps
}
