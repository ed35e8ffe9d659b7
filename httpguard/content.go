package httpguard

import (
	"bytes"
	"errors"
	"maps"
	"mime"
	"net/url"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/fingerprint"
)

// content is a normalized request body. It does not depend on the order of JSON
// members or form fields, the multipart boundary, or the compression level.
type content struct {
	kind string // media type; empty if missing or malformed
	text []byte // bytes to compare

	// form is "parts" if text holds normalized multipart parts, "bytes" if it
	// holds decompressed JSON that failed strict parsing, and otherwise empty.
	// It is hashed so that different representations cannot collide.
	form string

	// repacked reports whether the fingerprint may differ from the legacy
	// fingerprint, which older versions computed from the raw body. Stored
	// records may still have legacy fingerprints.
	repacked bool

	// opaque reports whether the body could not be normalized. If so, another
	// body may be equivalent even though its bytes differ.
	opaque bool
}

// normalizer converts request bodies to a form in which equivalent bodies are
// equal.
type normalizer struct {
	scheme *fingerprint.Scheme // normalizes JSON and Unicode text
	depth  int                 // remaining levels of multipart nesting
}

// minJSONDepth is the JSON nesting depth that is always accepted, even if the
// scheme's limit is lower, because stores already hold records of requests
// nested that deeply.
const minJSONDepth = 64

// normalize returns the content of a body with the given type and encoding. It
// returns a [*fingerprint.InputError] for JSON that fails strict parsing.
func (n normalizer) normalize(contentType, encoding string, body []byte) (content, error) {
	kind, parameters, err := mime.ParseMediaType(contentType)
	// badParams is true for a type such as "application/json; utf-8". Legacy
	// fingerprints treat such a request as having no media type.
	badParams := errors.Is(err, mime.ErrInvalidMediaParameter)
	if err != nil && !badParams {
		kind = ""
	}
	c := content{kind: kind, text: body, repacked: badParams}
	if len(body) == 0 {
		return c, nil
	}
	if isJSON(kind) {
		// Try JSON regardless of Content-Encoding: outer middleware may have
		// decompressed the body without removing the header.
		limits := fingerprint.Limits{Bytes: len(body), Depth: max(minJSONDepth, n.scheme.Limits().Depth)}
		canonical, err := n.scheme.Canonical(nil, body, limits)
		switch {
		case err == nil:
			c.text = canonical
			return c, nil
		case badParams && encoding == "":
			return content{text: body, opaque: true}, nil // the handler may still accept it
		case encoding == "":
			return c, err
		}
	}
	if encoding != "" {
		plain, how := decompress(encoding, body)
		if how == decompressed {
			return n.normalizeDecompressed(contentType, plain), nil
		}
		if isJSON(kind) {
			c.kind += " " + encoding
		}
		if isJSON(kind) || how == unreadable {
			c.opaque = true
			return c, nil
		}
	}
	switch {
	case kind == "application/x-www-form-urlencoded":
		c.text, c.opaque = n.normalizeForm(body)
		c.repacked = badParams || string(c.text) != string(body)
	case strings.HasPrefix(kind, "multipart/"):
		if parts, ok := n.normalizeMultipart(parameters["boundary"], body); ok {
			c.text, c.form, c.repacked = parts, "parts", true
		} else {
			c.opaque = true
		}
	default:
		c.opaque = kind == "" && contentType != "" ||
			strings.HasPrefix(kind, "application/") && kind != "application/octet-stream"
	}
	return c, nil
}

// normalizeDecompressed returns the content of a decompressed body. JSON that
// fails strict parsing is not an error here: it is compared byte for byte, and
// the handler decides whether to reject it.
func (n normalizer) normalizeDecompressed(contentType string, plain []byte) content {
	c, err := n.normalize(contentType, "", plain)
	if err != nil {
		c.form, c.opaque = "bytes", true
	}
	c.repacked = true
	return c
}

// normalizeForm sorts a URL-encoded form by name and escapes it as Go clients do.
// Values with the same name keep their order. If body is not such a form, it is
// returned unchanged and opaque is true.
//
// A body that contains any of nonFormChars is not treated as a form, because a
// real form escapes them. It may be JSON, since curl labels every body as a
// form by default, and decoding JSON as a form would equate "+" with a space.
func (n normalizer) normalizeForm(body []byte) (text []byte, opaque bool) {
	values, err := url.ParseQuery(string(body))
	if err != nil || bytes.ContainsAny(body, nonFormChars) {
		return body, true
	}
	normal := make(url.Values, len(values))
	for _, name := range slices.Sorted(maps.Keys(values)) { // two names may normalize to one, so fix the order
		for _, value := range values[name] {
			normal.Add(n.normalizeText(name), n.normalizeText(value))
		}
	}
	return []byte(normal.Encode()), false
}

const nonFormChars = "\"{}<>\\ \t\r\n"

func (n normalizer) normalizeText(text string) string {
	return string(n.scheme.Text([]byte(text)))
}
