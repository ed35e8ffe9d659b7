package idempotency_test

import (
	"fmt"
	"testing"

	"github.com/quorumlock/quorumlock/idempotency"
)

func TestEnumStringsMatchDocumentation(t *testing.T) {
	for want, got := range map[string]fmt.Stringer{
		"CREATED": idempotency.Created, "IN_PROGRESS": idempotency.InProgress, "REPLAY": idempotency.Replay,
		"FINGERPRINT_MISMATCH": idempotency.Mismatch, "TAKEOVER": idempotency.Takeover, "UNKNOWN": idempotency.Undecided,
		"Outcome(9)": idempotency.Outcome(9), "State(0)": idempotency.State(0),
		"happened": idempotency.Happened(idempotency.Result{}), "did_not_happen": idempotency.DidNotHappen(),
		"cannot_tell": idempotency.Verdict{},
	} {
		if got.String() != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	for want, got := range map[string]idempotency.State{
		"IN_PROGRESS": idempotency.StateInProgress, "SUCCESS": idempotency.StateSuccess, "UNKNOWN": idempotency.StateUnknown,
	} {
		if got.String() != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
