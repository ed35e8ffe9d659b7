package normalize

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/fingerprint"
)

func TestBudgetIsReleasedAfterPanic(t *testing.T) {
	var held bool
	isHeld := func() bool {
		free := normalizeBudget.TryAcquire(budgetSize)
		if free {
			normalizeBudget.Release(budgetSize)
		}
		return !free
	}
	scheme, err := fingerprint.New(fingerprint.Config{Version: "v2", Normalize: func([]byte) []byte {
		held = isHeld()
		panic("broken Normalize")
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if recover() == nil || !held || isHeld() {
			t.Errorf("budget held during the call: %t, after it: %t; want true, false and a panic", held, isHeld())
		}
	}()
	Format{Scheme: scheme, ContentType: "application/json"}.Body([]byte(`"`+strings.Repeat("x", freeSize)+`"`), false)
}
