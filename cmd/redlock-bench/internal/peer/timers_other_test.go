//go:build !linux

package peer

import "testing"

// sharpenTimers has an effect only on Linux.
func sharpenTimers(*testing.B) {}
