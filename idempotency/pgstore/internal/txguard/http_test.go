package txguard_test

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

func TestRequestEndings(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		key    string
		holds  string // the keys of successive calls of Hold
		means  httpguard.Effect
		status int // the handler's

		window, deadline time.Duration // KeylessWindow, and the request's timeout if it is not an hour
		runs, after      time.Duration // how long the handler and its AfterCommit function take

		problem int    // the status that replaces the handler's
		blames  string // in the problem and the traced error
		events  string
	}{
		"busy, 409":           {key: "k", holds: "busy", status: 409, events: "rollback"},
		"busy, 423":           {key: "k", holds: "busy", status: 423, events: "rollback"},
		"busy, Final":         {key: "k", holds: "busy", means: httpguard.Final, status: 409, events: "commit"},
		"sold out":            {key: "k", holds: "free", status: 409, events: "reject"},
		"busy, then sold out": {key: "k", holds: "busy free", status: 409, events: "reject"},
		"deadline":            {deadline: s, runs: 2 * s, status: 201, problem: 503, blames: "request's deadline", events: "rollback"},
		"ExecTimeout first":   {runs: 2 * time.Hour, status: 201, problem: 500, blames: "ExecTimeout", events: "rollback"},
		"deadline, key":       {key: "k", deadline: s, runs: 2 * s, status: 201, events: "commit"},
		"deadline, window":    {window: 9 * s, deadline: s, runs: 2 * s, status: 201, events: "commit"},
		"deadline, function":  {deadline: 2 * s, runs: s, after: 7 * s, status: 201, events: "commit after"},
		"slow function":       {window: 9 * s, after: 10 * s, status: 201, events: "commit retain retain retain after"},
		"quick function":      {window: 9 * s, after: 2 * s, status: 201, events: "commit after"},
		"slow function, key":  {key: "k", window: 9 * s, after: 10 * s, status: 201, events: "commit after"},
	} {
		t.Run(name, func(t *testing.T) {
			testHold(t, func(t *testing.T, f *holdFixture) {
				f.occupy(t, "busy")
				var traced error
				guard := f.db.guard(t, idempotency.Config{Trace: &idempotency.Trace{Ran: func(e idempotency.RunEvent) { traced = e.Err }}})
				protect, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: func(*http.Request) string { return "alice" }, KeylessWindow: c.window})
				wantError(t, err, nil)
				ctx, disconnect := context.WithTimeout(t.Context(), cmp.Or(c.deadline, time.Hour))
				w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "POST", "/orders", nil)
				if c.key != "" {
					r.Header.Set("Idempotency-Key", c.key)
				}
				protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					disconnect()
					for key := range strings.FieldsSeq(c.holds) {
						pgstore.Hold(r.Context(), f.locker.WithMaxWait(time.Second), key)
					}
					if c.after > 0 {
						pgstore.AfterCommit(r.Context(), func(ctx context.Context) {
							time.Sleep(c.after)
							wantError(t, ctx.Err(), nil)
							f.db.log("after")
						})
					}
					time.Sleep(c.runs)
					httpguard.RunOf(r.Context()).Means(c.means)
					w.WriteHeader(c.status)
				})).ServeHTTP(w, r)
				for _, text := range []string{w.Body.String(), fmt.Sprint(traced)} {
					blamed := strings.Contains(text, c.blames) && strings.Contains(text, "ExecTimeout") == (c.blames == "ExecTimeout")
					if w.Code != cmp.Or(c.problem, c.status) || !blamed {
						t.Errorf("got status %d and %q", w.Code, text)
					}
				}
				answered := time.Now()
				wantError(t, guard.Wait(t.Context()), nil)
				wantElapsed(t, answered, 0)
				f.db.wantEvents(t, c.events)
			})
		})
	}
}
