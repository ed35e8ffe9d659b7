package submit_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
)

func TestSubmitKeyHasItsDocumentedForm(t *testing.T) {
	long := strings.Repeat("u", 257)
	for _, c := range []struct{ user, method, target, kind, body, want string }{
		{"u1001", "POST", "/orders", "application/json", `{"count": 2, "skuId": 1}`,
			"submit:u1001:POST:/orders:a8ab397176bbd8ce"},
		{"u1001", "POST", "/orders", "application/json", `{"skuId":1,"count":2.0}`,
			"submit:u1001:POST:/orders:a8ab397176bbd8ce"},
		{"u1001", "POST", "/orders", "", "", "submit:u1001:POST:/orders:44136fa355b3678a"},
		{"u1001", "POST", "/orders", "application/problem+json; charset=utf-8", " { } ", "submit:u1001:POST:/orders:44136fa355b3678a"},
		{"u1001", "DELETE", "/a%2Fb/c:d?b=2&a=1&a=0", "", "", "submit:u1001:DELETE:/a%2Fb/c:d?:f9fd3f03b5630a4d"},
		{"a:b%{é}", "POST", "/{x}?{y}", "", "", "submit:a%3Ab%25%7B%C3%A9%7D:POST:/%7Bx%7D?:5488aec45d62a254"},
		{long, "POST", "/", "", "", "submit:%~36868c95693f7961e19205254a6e613547eeb4375b384159e91a462f70e8af26:POST:/:44136fa355b3678a"},
	} {
		r := guardtest.Request(c.method, c.target, c.body)
		r.Header.Set("User", c.user)
		r.Header.Set("Content-Type", c.kind)
		if got := guardtest.LockedKey(t, r); got != c.want {
			t.Errorf("%s of %q: %s\nwant %s", c.target, c.body, got, c.want)
		}
	}
}

func TestSubmitOnceComparesThePathThatWasSent(t *testing.T) {
	for _, c := range []struct {
		second  string
		aliases bool
		want    int
	}{
		{"/shipments/7/cancel", false, http.StatusCreated},
		{"/7/cancel", false, http.StatusCreated},
		{"/orders/7/cancel", false, http.StatusTooManyRequests},
		{"/shipments/7/cancel", true, http.StatusTooManyRequests},
		{"/shipments/8/cancel", true, http.StatusCreated},
	} {
		bubble.Test(t, func(t *testing.T) {
			cfg := httpguard.SubmitConfig{Window: true, PathAliases: c.aliases}
			h := guardtest.Mounted(guardtest.SubmitOnceOn(t, guardtest.NewMemoryLock(), cfg, guardtest.Answers(http.StatusCreated)))
			guardtest.Record(h, guardtest.Request("POST", "/orders/7/cancel", "{}"))
			if got := guardtest.Record(h, guardtest.Request("POST", c.second, "{}")).Status; got != c.want {
				t.Errorf("%s with PathAliases %t: got %d, want %d", c.second, c.aliases, got, c.want)
			}
			time.Sleep(time.Minute) // until the windows have ended
		})
	}
}
