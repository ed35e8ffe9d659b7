package scene

import (
	"fmt"
	"strings"
	"testing"
)

func sent(user, body string) Step { return Step{Do: "send", User: user, Body: body} }

func TestRequestsInEveryState(t *testing.T) {
	one, turned, two, other := sent("u1001", "one"), sent("u1001", "turned"), sent("u1001", "two"), sent("u1002", "one")
	for _, c := range []struct {
		name  string
		steps []Step
		want  string // per request: claim outcome, status, draft status, whether the handler ran
	}{
		{"no record", []Step{one, turned, two, other}, "0 CREATED 201 201 true, 2 REPLAY 201 201 false, 3 FINGERPRINT_MISMATCH 409 422 false, 0 CREATED 201 201 true"},
		{"running", []Step{{Do: "running"}, one, two, other}, "1 IN_PROGRESS 202 409 false, 3 FINGERPRINT_MISMATCH 409 422 false, 0 CREATED 201 201 true"},
		{"died", []Step{{Do: "died"}, one, one}, "4 TAKEOVER 201 201 true, 2 REPLAY 201 201 false"},
		{"unknown", []Step{{Do: "unknown"}, one, {Do: "wait", Seconds: 31}, one}, "5 UNKNOWN 202 409 false, 4 TAKEOVER 201 201 true"},
		{"a day later", []Step{one, {Do: "wait", Seconds: 24*3600 + 1}, one}, "0 CREATED 201 201 true, 0 CREATED 201 201 true"},
	} {
		a := (&Request{c.steps}).answer()
		if a.Keys == nil {
			t.Fatal(c.name, a.Wrong)
		}
		var got []string
		for _, e := range a.Keys.Exchanges {
			got = append(got, fmt.Sprint(e.Store, " ", e.Status, " ", e.Draft, " ", e.Ran))
			if e.Answer == "" {
				t.Errorf("%s: %+v", c.name, e)
			}
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: %s\nwant %s", c.name, strings.Join(got, ", "), c.want)
		}
		t.Logf("%+v", *a.Keys)
	}
	for _, wrong := range [][]Step{{{Do: "pray"}}, {sent("", "one")}, {sent("u1", "three")}, make([]Step, 99)} {
		if a := (&Request{wrong}).answer(); a.Wrong == nil {
			t.Errorf("steps %v were accepted, want an error", wrong)
		}
	}
}
