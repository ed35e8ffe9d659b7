package shop

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/fingerprint"
)

// An Order is a validated request to buy a product.
type Order struct {
	User, Key      string            // from X-User and Idempotency-Key; Key is empty if none was sent
	ProductID      int64             // product to buy
	Quantity       int               // number of items, 1 to 100
	AddressVersion string            // version of the user's address; optional
	CouponID       *string           // nil if no coupon is used
	Print          fingerprint.Print // detects reuse of Key for a different order
}

type orderKey struct{}

// orderOf returns the Order associated with r. login sets its user, and readOrder adds the body's fields.
func orderOf(r *http.Request) *Order {
	if o, ok := r.Context().Value(orderKey{}).(*Order); ok {
		return o
	}
	return &Order{}
}

// hasKey reports whether the client sent an idempotency key. Without one, the key of the request's Run is random.
func hasKey(r *http.Request) bool { return r.Header.Get("Idempotency-Key") != "" }

// login trusts the X-User header. Replace it with real authentication.
func login(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		user := r.Header.Get("X-User")
		if user == "" || !isText(user, 64) {
			NewProblem(http.StatusUnauthorized, "login", "missing or invalid X-User header: want 1 to 64 bytes of UTF-8 without control characters, such as u1001").send(w)
			return
		}
		next(w, r.WithContext(context.WithValue(r.Context(), orderKey{}, &Order{User: user})))
	}
}

// readOrder validates the body. It runs early so that an invalid order does not consume an idempotency key.
func readOrder(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		kind, coding := r.Header.Get("Content-Type"), r.Header.Get("Content-Encoding")
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 16<<10))
		body = bytes.TrimPrefix(body, []byte("\xef\xbb\xbf")) // some clients send a byte order mark
		media, _, _ := strings.Cut(kind, ";")                 // parsing many parameters would take much memory
		if !strings.EqualFold(strings.TrimSpace(media), "application/json") || coding != "" {
			NewProblem(http.StatusUnsupportedMediaType, "not-json", "unsupported body format %.100q %.100s: want application/json, not compressed", kind, coding).send(w)
			return
		}
		if err != nil {
			NewProblem(http.StatusRequestEntityTooLarge, "too-large", "cannot read the request body (limit 16384 bytes): %v", err).send(w)
			return
		}
		if field, err := orderOf(r).read(body); err != nil {
			p := NewProblem(http.StatusBadRequest, "bad-order", "%v", err)
			p.Field = field
			p.send(w)
			return
		}
		note(r.Context(), "keyless", !hasKey(r))
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body)) // later middleware rereads it
		next.ServeHTTP(w, r)
	}
}

// read parses body into o. It rejects unknown fields, because the fingerprint would not cover them.
func (o *Order) read(body []byte) (field string, err error) {
	canonical, err := fingerprint.Canonical(nil, body, fingerprint.Limits{})
	if err != nil {
		return "", fmt.Errorf("invalid JSON: %w", err)
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(canonical, &fields) != nil || fields["productId"] == nil || fields["quantity"] == nil {
		return "", errors.New(`want an object with productId and quantity, such as {"productId":42,"quantity":1}`)
	}
	for name, value := range fields {
		ok, want := false, "only productId, quantity, addressVersion and couponId"
		switch name {
		case "productId":
			o.ProductID = parseUint(value)
			ok, want = o.ProductID > 0 && o.ProductID < 1<<63-1, "an integer above 0 and below 2^63-1, as a number or a string"
		case "quantity":
			o.Quantity = int(min(parseUint(value), 101))
			ok, want = o.Quantity > 0 && o.Quantity <= 100, "an integer from 1 to 100"
		case "addressVersion":
			ok, want = json.Unmarshal(value, &o.AddressVersion) == nil && isText(o.AddressVersion, 64), "a string without control characters (such as tabs), of up to 64 bytes"
		case "couponId":
			ok, want = json.Unmarshal(value, &o.CouponID) == nil, "a string without control characters (such as tabs), of 1 to 64 bytes, or null"
			ok = ok && (o.CouponID == nil || *o.CouponID != "" && isText(*o.CouponID, 64))
		}
		if !ok {
			return name, fmt.Errorf("got %.80s, want %s", value, want)
		}
	}
	intent, _ := json.Marshal(map[string]any{
		"productId": strconv.FormatInt(o.ProductID, 10), "quantity": o.Quantity,
		"addressVersion": o.AddressVersion, "couponId": o.CouponID,
	})
	o.Print, err = intents.JSON(intent)
	return "", err
}

// intents computes order fingerprints. If you change the fingerprinted fields, change Version and compare
// stored fingerprints with both versions.
var intents, _ = fingerprint.New(fingerprint.Config{Version: "orders-1"})

// parseUint parses an optionally quoted unsigned integer, capped at 2^63-1. It returns 0 for other values.
// It need not handle 1.0, which fingerprint.Canonical has already converted to 1.
func parseUint(value json.RawMessage) int64 {
	n, _ := strconv.ParseUint(string(bytes.Trim(value, `"`)), 10, 63)
	return int64(n)
}

// isText reports whether text is valid UTF-8, fits the byte limit and has no control characters.
func isText(text string, most int) bool {
	return len(text) <= most && utf8.ValidString(text) && !strings.ContainsFunc(text, unicode.IsControl)
}

// A Problem is an error response in the format of RFC 9457.
type Problem struct {
	Type   string `json:"type"`            // URL of the README section that explains the problem
	Status int    `json:"status"`          // HTTP status code
	Detail string `json:"detail"`          // human-readable explanation
	Field  string `json:"field,omitempty"` // invalid request field, if known

	name, location string
}

// NewProblem returns a Problem with a formatted detail message. The name must be a heading in the README.
func NewProblem(status int, name, format string, args ...any) *Problem {
	const docs = "https://github.com/quorumlock/quorumlock/blob/main/examples/orders/README.md#"
	return &Problem{Type: docs + name, Status: status, Detail: fmt.Sprintf(format, args...), name: name}
}

// Error implements error.
func (p *Problem) Error() string { return p.name + ": " + p.Detail }

func (p *Problem) send(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("Link", "<"+p.Type+`>; rel="describedby"`)
	if p.location != "" { // the client should check this URL before retrying
		w.Header().Set("Location", p.location)
	} else if p.Status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	w.WriteHeader(p.Status)
	json.NewEncoder(w).Encode(p) // fails only if the client has disconnected
}
