package redisproc

import (
	"strconv"
	"testing"
)

func TestKeySlotMatchesServer(t *testing.T) {
	s := start(t, Options{Cluster: true})
	for _, key := range []string{"", "123456789", "{locks}:a", "a{}{b}", "a{{b}}", "}a{", "\xff"} {
		want := mustDo(timeoutContext(t), t, s, "CLUSTER", "KEYSLOT", key).text
		if got := strconv.Itoa(KeySlot(key)); got != want {
			t.Errorf("KeySlot(%q) = %s, want %s", key, got, want)
		}
	}
}
