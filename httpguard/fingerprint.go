package httpguard

import (
	"context"
	"net/http"

	"github.com/quorumlock/quorumlock/fingerprint"
)

// Fingerprint returns a digest of r's method, path, query and media type and of
// the normalized body, computed with s. By default, [Idempotent] uses it to
// detect that a key was reused for a different request.
//
// Bodies are compared as follows:
//
//   - JSON is compared by value, and URL-encoded forms by field names and
//     values. Multipart bodies are compared part by part, in order, ignoring
//     the boundary.
//   - Bodies encoded with gzip or deflate are decompressed first, up to 1 MiB
//     or 16 times the compressed size, whichever is larger.
//   - Everything else is compared byte for byte: other media types and
//     encodings, bodies that do not match their media type or exceed the
//     decompression limit, and multipart content with more than 1,000 parts or
//     nested more than four levels deep.
//
// Headers other than Content-Type and Content-Encoding are ignored. If an
// uncompressed JSON body fails strict parsing, Fingerprint returns a
// [*fingerprint.InputError].
func Fingerprint(s *fingerprint.Scheme, r *http.Request, body []byte) (fingerprint.Print, error) {
	contentType, encoding := r.Header.Get("Content-Type"), r.Header.Get("Content-Encoding")
	c, err := normalizer{s, maxLevels}.normalize(contentType, encoding, body)
	if err != nil {
		return "", err
	}
	if state, ok := r.Context().Value(fingerprintStateKey{}).(*fingerprintState); ok {
		state.repacked, state.opaque = state.repacked || c.repacked, state.opaque || c.opaque
		if state.wantLegacy && c.repacked {
			c = content{kind: mediaType(contentType), text: body}
			if isJSON(c.kind) {
				c.kind += " " + encoding
			}
		}
	}
	parts := [][]byte{[]byte(r.Method), []byte(r.URL.EscapedPath()), []byte(sortedQuery(r.URL.RawQuery)), []byte(c.kind), c.text}
	if c.form != "" {
		parts = append(parts, []byte(c.form))
	}
	return s.Sum(parts...), nil
}

// fingerprintState passes data between Idempotent and Fingerprint. It is stored in
// the request context because a user-supplied function may wrap Fingerprint.
type fingerprintState struct {
	wantLegacy bool // input: compute the legacy fingerprint of the raw body
	repacked   bool // output: the legacy fingerprint may differ from the normalized one
	opaque     bool // output: a body with different bytes may be equivalent
}

type fingerprintStateKey struct{}

// fingerprints returns every fingerprint that an existing record of r may have.
// The first is the one to store in a new record. If opaque is true, a request
// with a different fingerprint may still be equivalent to r.
func (i *idempotent) fingerprints(r *http.Request, body []byte) (prints []fingerprint.Print, opaque bool, err error) {
	var state fingerprintState
	r = r.WithContext(context.WithValue(r.Context(), fingerprintStateKey{}, &state))
	for _, scheme := range i.Schemes {
		state.wantLegacy = false
		current, err := i.Fingerprint(scheme, r, body)
		if err != nil {
			return nil, false, err
		}
		prints = append(prints, current)
		if !state.repacked {
			continue
		}
		state.wantLegacy = true
		legacy, err := i.Fingerprint(scheme, r, body)
		if err != nil {
			return nil, false, err
		}
		if prints = append(prints, legacy); i.Upgrading && len(prints) == 2 {
			prints[0], prints[1] = prints[1], prints[0]
		}
	}
	return prints, state.opaque || i.Upgrading && state.repacked, nil
}
