package jobs_test

import (
	"log"
	"testing"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

// inMemoryLocker returns a Locker on a new in-memory node. The caller must close it.
func inMemoryLocker(cfg redlock.Config) *redlock.Locker {
	// Examples cannot use synctest. A slow clock keeps a busy machine from causing timeouts.
	cfg.Clock = clock.NewSkewed(0.01)
	return redlocktest.NewNodes(1).Locker(exampleTB{}, cfg)
}

// exampleTB lets an example, which has no *testing.T, call package redlocktest.
type exampleTB struct{ testing.TB }

func (exampleTB) Helper()           {}
func (exampleTB) Cleanup(func())    {}
func (exampleTB) Fatal(args ...any) { log.Panic(args...) }
