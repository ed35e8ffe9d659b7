package httpguard_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
)

func TestResponseIsStoredInADocumentedForm(t *testing.T) {
	r := httpguard.Response{
		Status: 201,
		Header: http.Header{"Vary": {"Accept", "Origin"}, "Content-Type": {"application/json"}},
		Body:   []byte(`{"orderId":"o1"}`),
	}
	const want = "response/1 201\r\nContent-Type: application/json\r\nVary: Accept\r\nVary: Origin\r\n\r\n{\"orderId\":\"o1\"}"
	if got := r.Result(); string(got.Response) != want || got.Tombstone {
		t.Errorf("%q", got.Response)
	}
}

func TestSendWritesResponseUnchanged(t *testing.T) {
	r := httpguard.Response{Status: 201, Header: http.Header{"Location": {"/orders/o1"}}, Body: []byte("o1")}
	w := httptest.NewRecorder()
	if err := r.Send(w); err != nil {
		t.Fatal(err)
	}
	if w.Code != 201 || w.Body.String() != "o1" || w.Header().Get("Location") != "/orders/o1" || w.Header().Get("Content-Length") != "" {
		t.Errorf("%d %v %s", w.Code, w.Header(), w.Body)
	}
	if len(r.Header) != 1 {
		t.Errorf("Send changed r.Header to %v", r.Header)
	}
}
