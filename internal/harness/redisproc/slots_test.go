package redisproc

import (
	"strconv"
	"testing"

	"github.com/quorumlock/quorumlock/internal/stored"
)

// The library and the fake servers share stored.Slot, so they cannot check each other.
func TestKeySlotMatchesServer(t *testing.T) {
	s := start(t, Options{Cluster: true})
	keys := []string{"", "123456789", "{locks}:a", "a{}{b}", "a{{b}}", "}a{", "\xff"}
	keys = append(keys, "{", "{}", "{a", "a}b", "}{a}", "{a}{b}")
	for b := range 256 {
		keys = append(keys, string([]byte{byte(b), 'k'}))
	}
	for _, key := range keys {
		want := mustDo(timeoutContext(t), t, s, "CLUSTER", "KEYSLOT", key).text
		if got := strconv.Itoa(stored.Slot(key)); got != want {
			t.Errorf("stored.Slot(%q) = %s, want %s", key, got, want)
		}
	}
}
