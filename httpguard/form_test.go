package httpguard

import (
	"net/url"
	"testing"
)

func TestAppendFormEscapedMatchesQueryEscape(t *testing.T) {
	for c := range 256 {
		s := string([]byte{byte(c)})
		if got, want := string(appendFormEscaped(nil, s)), url.QueryEscape(s); got != want {
			t.Errorf("%q: got %s, want %s", s, got, want)
		}
	}
}
