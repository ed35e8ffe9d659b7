package httpguard_test

import (
	"encoding/json"
	"net/http"
	"reflect"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestOnlyNavigationGetsProblemAsText(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		once := guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), httpguard.SubmitConfig{Window: true}, guardtest.Answers(500))
		guardtest.Record(once, guardtest.Click())
		required := guardtest.NewService(t, httpguard.IdempotentConfig{Required: true}, idempotency.Config{}).Handler
		for _, h := range []http.Handler{once, required} {
			ask := func(mode string) guardtest.Answer {
				r := guardtest.Click()
				r.Header.Set("Accept", "text/html")
				r.Header.Set("Sec-Fetch-Mode", mode)
				return guardtest.Record(h, r)
			}
			page, want := ask("navigate"), ask("cors")
			var p struct{ Title, Detail string }
			if err := json.Unmarshal([]byte(want.Body), &p); err != nil {
				t.Fatal(err)
			}
			want.Body = p.Title + "\n\n" + p.Detail + "\n"
			want.Header.Set("Content-Type", "text/plain; charset=utf-8")
			if !reflect.DeepEqual(page, want) {
				t.Errorf("got %+v, want %+v", page, want)
			}
		}
	})
}
