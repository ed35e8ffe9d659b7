package round

import (
	"testing"
	"unsafe"
)

// Each cycle allocates a Claim and a Round. The allocator adds 8 bytes and rounds up to
// a size class, so one more field can cost 128 bytes.
func TestRoundsFitTheirSizeClasses(t *testing.T) {
	if round, claim := unsafe.Sizeof(Round{}), unsafe.Sizeof(TokenTracker{}); round > 768-8 || claim > 1152-8 {
		t.Errorf("a Round has %d bytes and a Claim %d, want at most 760 and 1144", round, claim)
	}
}
