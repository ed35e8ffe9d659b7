package httpguard_test

import (
	"encoding/json"
	"net/http"
	"reflect"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/internal/bubble"
)

func TestOnlyNavigationGetsProblemAsText(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		once := submitOnceOn(t, newMemoryLock(), httpguard.SubmitConfig{Window: true}, answers(500))
		record(once, click())
		required := newService(t, httpguard.IdempotentConfig{Required: true}, idempotency.Config{}).handler
		for _, h := range []http.Handler{once, required} {
			ask := func(mode string) answer {
				r := click()
				r.Header.Set("Accept", "text/html")
				r.Header.Set("Sec-Fetch-Mode", mode)
				return record(h, r)
			}
			page, want := ask("navigate"), ask("cors")
			var p struct{ Title, Detail string }
			if err := json.Unmarshal([]byte(want.body), &p); err != nil {
				t.Fatal(err)
			}
			want.body = p.Title + "\n\n" + p.Detail + "\n"
			want.header.Set("Content-Type", "text/plain; charset=utf-8")
			if !reflect.DeepEqual(page, want) {
				t.Errorf("got %+v, want %+v", page, want)
			}
		}
	})
}
