//go:build !unix

package compare

import "os"

// ownCPUTime returns the CPU time of this process in seconds, or unknown on error.
func ownCPUTime() float64 { return cpuTime(os.Getpid()) }
