package submit

import (
	"net/http/httptest"
	"strings"
	"testing"
)

// The bound leaves room for a prefix within the maximum lock key length.
func TestSubmitKeyIsNeverTooLongForTheLock(t *testing.T) {
	r := httptest.NewRequest(strings.Repeat("M", 300), "/"+strings.Repeat("p", 3000), nil)
	if key := Key(strings.Repeat("ü", 3000), r, r.URL.EscapedPath(), nil); len(key) > 3*maxEscapedPart+32 {
		t.Errorf("%d bytes", len(key))
	}
}

// FuzzSubmitKeyTellsSubmissionsApart checks that two keys are equal if and only
// if the user, method, target and body are equal.
func FuzzSubmitKeyTellsSubmissionsApart(f *testing.F) {
	f.Add("a:b", "POST", "/c", "x", "a", "POST", "/b:c", "x")
	f.Add("u", "PUT", "/c?a=1&b=2", "x", "u", "PUT", "/c?b=2&a=1", "x")
	f.Add("u", "PUT", "/c?a=1&a=2", "x", "u", "PUT", "/c?a=2&a=1", "x")
	f.Add("%7B", "PUT", "/c", "x", "{", "PUT", "/c", "x")
	f.Add("u", "PUT", "/c", "", "u", "PUT", "/c", "{}")
	f.Fuzz(func(t *testing.T, userA, methodA, pathA, bodyA, userB, methodB, pathB, bodyB string) {
		key := func(user, method, path, body string) string {
			r := httptest.NewRequest("POST", "/", nil)
			r.Method, r.URL.Path = method, path
			return Key(user, r, r.URL.EscapedPath(), DefaultIntent(r, []byte(body)))
		}
		same := userA == userB && methodA == methodB && pathA == pathB &&
			(bodyA == bodyB || bodyA+bodyB == "{}") // an empty body equals an empty object
		if got := key(userA, methodA, pathA, bodyA) == key(userB, methodB, pathB, bodyB); got != same {
			t.Errorf("same key: %t, same submission: %t", got, same)
		}
	})
}
