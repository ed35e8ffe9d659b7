package cli

import (
	"io"
	"os"
	"testing"
)

func TestSecondInterruptExitsImmediately(t *testing.T) {
	signals := make(chan os.Signal)
	cancelled, exited := make(chan struct{}), make(chan int)
	go HandleSignals(signals, func() { close(cancelled) }, func(status int) { exited <- status }, io.Discard)
	signals <- os.Interrupt
	<-cancelled
	select {
	case status := <-exited:
		t.Fatalf("exited with status %d after the first interrupt", status)
	default:
	}
	signals <- os.Interrupt
	if got := <-exited; got != ExitInterrupted {
		t.Errorf("exit status %d", got)
	}
}
