package httpguard

import (
	"bytes"
	"errors"
	"net/http"
	"reflect"
	"testing"

	"github.com/quorumlock/quorumlock/idempotency"
)

func TestDecodeResponseRejectsMalformedInput(t *testing.T) {
	for _, text := range []string{
		"", "response/1", "response/1 99\r\n\r\n", "response/1 100\r\n\r\n", "response/2 200\r\n\r\n", "response/1 200\r\nno header\r\n\r\n",
		"response/1 200\r\nA: b\r\n", `{"orderId":"o1"}`,
	} {
		if r, err := decodeResponse(idempotency.Result{Response: []byte(text)}); !errors.Is(err, idempotency.ErrNotReplayable) {
			t.Errorf("%q: %v, %v", text, r, err)
		}
	}
}

// FuzzResponse checks that any status and body survive encoding and decoding.
func FuzzResponse(f *testing.F) {
	f.Add(201, "Content-Type", "text/plain", []byte("\r\n\r\nresponse/1 200\r\n"))
	f.Add(204, "", "", []byte{})
	f.Add(200, "Link", " a\r\nb ", []byte{0, 255})
	f.Add(200, "Link", "\x7f\xe4\x00", []byte{})
	f.Fuzz(func(t *testing.T, status int, name, value string, body []byte) {
		if status < 200 || status > 999 {
			return
		}
		r := Response{Status: status, Header: http.Header{}, Body: body}
		r.Header.Set(name, value)
		got, err := decodeResponse(r.Result())
		if err != nil || got.Status != status || !bytes.Equal(got.Body, body) {
			t.Fatalf("%v: %v, %v", r, got, err)
		}
		// A second round trip must be lossless.
		again, err := decodeResponse(got.Result())
		if err != nil || !reflect.DeepEqual(again, got) {
			t.Errorf("%v, then %v, %v", got, again, err)
		}
	})
}
