//go:build !unix

package drill

func stopSelf() { panic("drill: pausing a process is not supported on this platform") }
