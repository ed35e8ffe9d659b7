package stored

import "testing"

func TestForeignValuesAreRecognized(t *testing.T) {
	for value, want := range map[string]struct{ redsync, lock bool }{
		"3q2+7wAAAAAAAAAAAAAA/w==":             {true, true},
		"3q2+7wAAAAAAAAAAAAAA/x==":             {true, false}, // unused bits are set
		"3q2-7wAAAAAAAAAAAAAA_w":               {false, true},
		"3q2-7wAAAAAAAAAAAAAA_x":               {},
		"3q2+7wAAAAAAAAAAAAAA/w==\n":           {},
		"0b1e4f0c-6a7e-4c8e-9d53-1f2a3b4c5d6e": {},
		"":                                     {},
	} {
		if redsync, lock := IsRedsync(value), IsForeignLock(value); redsync != want.redsync || lock != want.lock {
			t.Errorf("%q: IsRedsync = %t, IsForeignLock = %t, want %+v", value, redsync, lock, want)
		}
	}
}
