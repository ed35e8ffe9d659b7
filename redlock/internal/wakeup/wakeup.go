// Package wakeup wakes a goroutine without blocking the sender.
package wakeup

// Signal sends on c, which has capacity 1, unless an earlier signal is still pending.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
