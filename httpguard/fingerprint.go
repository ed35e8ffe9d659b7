package httpguard

import (
	"context"
	"net/http"

	"github.com/quorumlock/quorumlock/fingerprint"
)

// Fingerprint is what tells requests under one key apart by default: the method, the path,
// the query, the type of the body, and what the body says, as far as its type tells.
//
//   - JSON is compared by its value, a url-encoded form by its names and values, and an
//     upload (multipart) part by part, in order, without the boundary between them.
//   - What is compressed with gzip or deflate is unpacked first, as long as it becomes no
//     more than 16 times as long, or 1 MiB.
//   - The rest is compared by its bytes: other types, other encodings, and what is not what
//     its type says, has more than 1000 parts or is too long once it is unpacked.
//
// Headers, such as those of a trace, don't count. The error, for JSON that is not strict and
// not compressed, is a [*fingerprint.InputError].
func Fingerprint(s *fingerprint.Scheme, r *http.Request, body []byte) (fingerprint.Print, error) {
	contentType, encoding := r.Header.Get("Content-Type"), r.Header.Get("Content-Encoding")
	c, err := normalizer{s, maxLevels}.normalize(contentType, encoding, body)
	if err != nil {
		return "", err
	}
	if state, ok := r.Context().Value(fingerprintStateKey{}).(*fingerprintState); ok {
		state.repacked, state.opaque = state.repacked || c.repacked, state.opaque || c.opaque
		if state.asSent && c.repacked {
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
	asSent   bool // wanted is the fingerprint over the bytes as they came
	repacked bool // there is one, and it is another
	opaque   bool // other bytes may say the same
}

type fingerprintStateKey struct{}

// fingerprints are those that a record of this request may have, and first the one that it
// gets. opaque: the body of another may say the same although they differ.
func (i *idempotent) fingerprints(r *http.Request, body []byte) (prints []fingerprint.Print, opaque bool, err error) {
	var state fingerprintState
	r = r.WithContext(context.WithValue(r.Context(), fingerprintStateKey{}, &state))
	for _, scheme := range i.Schemes {
		state.asSent = false
		now, err := i.Fingerprint(scheme, r, body)
		if err != nil {
			return nil, false, err
		}
		prints = append(prints, now)
		if !state.repacked {
			continue
		}
		state.asSent = true
		once, err := i.Fingerprint(scheme, r, body)
		if err != nil {
			return nil, false, err
		}
		if prints = append(prints, once); i.Upgrading && len(prints) == 2 {
			prints[0], prints[1] = prints[1], prints[0]
		}
	}
	return prints, state.opaque || i.Upgrading && state.repacked, nil
}
