package stored

import (
	"fmt"
	"testing"
)

// TestKeySlotMatchesServer, in redisproc, also compares Slot with a real server.
func TestSlotMatchesKnownValues(t *testing.T) {
	const checkValue = 0x31c3 // the published CRC-16/XMODEM of "123456789"
	slots := map[string]int{
		"":                 0,
		"123456789":        checkValue,
		"a{123456789}b{c}": checkValue,
		"}{123456789}":     checkValue,
		"foo{bar}{zap}":    5061, // only the first tag counts
		"foo{{bar}}zap":    4015, // the tag is "{bar"
		"foo{}{bar}":       8363, // no tag, because the first braces are empty
		"{abc":             444,  // no tag
	}
	for _, shard := range Shards {
		slots["lock:"+shard.Tag+"k"] = shard.Slot
	}
	for key, want := range slots {
		if got := Slot(key); got != want {
			t.Errorf("Slot(%q) = %d, want %d", key, got, want)
		}
	}
}

func TestSlotDigitsWorkForEveryChecksum(t *testing.T) {
	for i := range 1 << 16 {
		key := fmt.Sprintf("{}%s", []byte{byte(i >> 8), byte(i)})
		for _, name := range []string{Counter(key), Queue(key)} {
			if got, want := Slot(name), Slot(key); got != want {
				t.Fatalf("%q is in slot %d, want %d", name, got, want)
			}
		}
	}
}
