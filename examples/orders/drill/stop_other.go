//go:build !unix

package drill

func stopSelf() { panic("a process cannot be stopped here") }
