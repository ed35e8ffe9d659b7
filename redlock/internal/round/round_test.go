package round

import (
	"testing"
	"unsafe"

	"github.com/quorumlock/quorumlock/redlock/internal/lane"
)

var _ lane.TimedReceiver = (*receiver)(nil)

// Each cycle allocates a TokenTracker and a Round. The allocator adds 8 bytes and rounds up to
// a size class, so one more field can cost 128 bytes.
func TestRoundsFitTheirSizeClasses(t *testing.T) {
	if round, tracker := unsafe.Sizeof(Round{}), unsafe.Sizeof(TokenTracker{}); round > 768-8 || tracker > 1152-8 {
		t.Errorf("a Round has %d bytes and a TokenTracker %d, want at most 760 and 1144", round, tracker)
	}
}
