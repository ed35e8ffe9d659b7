package keyname

import (
	"fmt"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestSlotDigitsWorkForEveryChecksum(t *testing.T) {
	for i := range 1 << 16 {
		key := fmt.Sprintf("{}%s", []byte{byte(i >> 8), byte(i)})
		for _, name := range []string{Counter(key), Queue(key)} {
			if got, want := redisproc.KeySlot(name), redisproc.KeySlot(key); got != want {
				t.Fatalf("%q is in slot %d, want %d", name, got, want)
			}
		}
	}
}
