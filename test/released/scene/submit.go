package scene

import (
	"net/http"
	"net/http/httptest"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/redlock"
)

// Submissions holds the targets of the requests whose locks format 10 records.
var Submissions = []string{"/orders", "/orders?token=secret&cart=7"}

// Submit posts to target through SubmitOnce, whose handler calls handle, and returns the status.
func Submit(locker *redlock.Locker, target string, handle func()) (int, error) {
	user := func(*http.Request) string { return "u1" }
	once, err := httpguard.SubmitOnce(httpguard.Quorum(locker), httpguard.SubmitConfig{Principal: user, TTL: TTL})
	if err != nil {
		return 0, err
	}
	w := httptest.NewRecorder()
	once(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { handle() })).ServeHTTP(w, httptest.NewRequest("POST", target, nil))
	return w.Code, nil
}
