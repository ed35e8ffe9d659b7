package reqbody

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestStackedMiddlewareSharesBody(t *testing.T) {
	w := httptest.NewRecorder()
	outer, r, err := Buffer(w, httptest.NewRequest("POST", "/orders", strings.NewReader("abcd")), 4)
	if err != nil {
		t.Fatal(err)
	}
	inner, r, err := Buffer(w, r, 4)
	if err != nil || string(inner) != "abcd" || &inner[0] != &outer[0] {
		t.Fatalf("got %q, %v; want the outer middleware's buffer", inner, err)
	}
	r.ContentLength = -1
	if _, _, err := Buffer(w, r, 3); err == nil {
		t.Error("a lower limit was not enforced")
	}
}
