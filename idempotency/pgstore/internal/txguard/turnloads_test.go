package txguard_test

import (
	"context"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
)

// These tests hold the loads that any order of turns must serve. Four turns complete 40 jobs a second.

const jobTime = 100 * time.Millisecond

// startSorted starts a batch of jobs that is sorted by row. Each job locks its row.
func (f *turnFixture) startSorted(rows, jobsPerRow int) {
	for range rows {
		row := make(chan struct{}, 1)
		for range jobsPerRow {
			f.calls.Go(func() {
				f.runJob(time.Hour, func(context.Context) error {
					row <- struct{}{}
					time.Sleep(jobTime)
					<-row
					return nil
				})
			})
			time.Sleep(time.Microsecond)
		}
	}
}

// startWorkers starts n workers that run one job after another for d.
func (f *turnFixture) startWorkers(n int, d, timeout time.Duration) {
	begun := time.Now()
	for range n {
		f.calls.Go(func() {
			for time.Since(begun) < d {
				f.runJob(timeout, sleepFor(jobTime))
			}
		})
	}
}

func (f *turnFixture) runJob(timeout time.Duration, job func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if operate(ctx, f.guard, job) != nil {
		f.failures.Add(1)
	}
}

func TestSortedBatchCompletes(t *testing.T) {
	testTurns(t, 5, func(t *testing.T, f *turnFixture) {
		f.startSorted(15, 20)
		f.wantFailures(t, 0)
	})
}

// Preferring the calls that have waited long would serve the rest of the first batch in order.
func TestOverlappingSortedBatchesComplete(t *testing.T) {
	testTurns(t, 5, func(t *testing.T, f *turnFixture) {
		f.guard = f.db.guard(t, idempotency.Config{})
		f.startSorted(15, 50)
		time.Sleep(10 * time.Second)
		f.startSorted(5, 50)
		f.wantFailures(t, 0)
	})
}

// A random draw serves about 60 of these callers. In order of arrival, each would wait for 1.1 s.
func TestHurriedCallersGetTurnsBesidePatientWorkers(t *testing.T) {
	for _, overHTTP := range []bool{false, true} {
		testTurns(t, 5, func(t *testing.T, f *turnFixture) {
			f.guard = f.db.guard(t, idempotency.Config{})
			f.startWorkers(48, 101*time.Second, time.Hour)
			call := func(ctx context.Context, key string) bool {
				if overHTTP {
					return f.post(t, ctx, key) == http.StatusCreated
				}
				return operate(ctx, f.guard, sleepFor(jobTime)) == nil
			}
			time.Sleep(jobTime / 2)
			served := 0
			for i := range 100 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				if call(ctx, strconv.Itoa(i)) {
					served++
				}
				<-ctx.Done()
				cancel()
			}
			if served < 33 {
				t.Errorf("over HTTP: %v: %d of 100 callers were served, want at least 33", overHTTP, served)
			}
			f.wantFailures(t, 0)
		})
	}
}

func TestOneWorkerPerTurnNeverWaits(t *testing.T) {
	testTurns(t, 5, func(t *testing.T, f *turnFixture) {
		f.startWorkers(4, 10*time.Second, time.Millisecond)
		time.Sleep(jobTime / 2)
		f.db.wantOpen(t, 4)
		f.wantFailures(t, 0)
	})
}
