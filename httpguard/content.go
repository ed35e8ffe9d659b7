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

// content is what a body says. The same comes out however it was packed: in which order
// the names of an object or a form came, what the boundary between the parts of an upload
// was, how well it was compressed.
type content struct {
	kind string // the media type; empty if there is none that can be read
	text []byte // the body as it is compared

	// form is what text is, if not a body of this kind. It keeps fingerprints apart.
	form string

	// repacked: what was made of the body is not what it was compared by once, and
	// records may have that fingerprint.
	repacked bool

	// opaque: other bytes may say the same, and nobody here can tell.
	opaque bool
}

// normalizer converts request bodies to a form in which equivalent bodies are
// equal.
type normalizer struct {
	scheme *fingerprint.Scheme // how texts are compared
	depth  int                 // how many levels of parts within parts may still come
}

// minJSONDepth is the JSON nesting depth that is accepted even if the scheme's
// limit is lower, because records of such requests already exist.
const minJSONDepth = 64

// normalize returns the content of a body with the given type and encoding. It
// returns a [*fingerprint.InputError] for JSON that fails strict parsing.
func (n normalizer) normalize(contentType, encoding string, body []byte) (content, error) {
	kind, parameters, err := mime.ParseMediaType(contentType)
	odd := errors.Is(err, mime.ErrInvalidMediaParameter) // as in "application/json; utf-8", once taken for no type
	if err != nil && !odd {
		kind = ""
	}
	c := content{kind: kind, text: body, repacked: odd}
	if len(body) == 0 {
		return c, nil
	}
	if isJSON(kind) {
		// Even if it is said to be compressed: middleware may have unpacked it, and left
		// the header as it was.
		limits := fingerprint.Limits{Bytes: len(body), Depth: max(minJSONDepth, n.scheme.Limits().Depth)}
		canonical, err := n.scheme.Canonical(nil, body, limits)
		switch {
		case err == nil:
			c.text = canonical
			return c, nil
		case odd && encoding == "":
			return content{text: body, opaque: true}, nil // the handler may take it all the same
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
		c.repacked = odd || string(c.text) != string(body)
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

// normalizeDecompressed returns the content of a decompressed body. Compressed
// bodies have never had to be strict JSON, so rejecting one is left to the handler.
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
// curl labels every body as a form by default, and decoding JSON as a form would
// equate "+" with a space. A real form never contains nonFormChars unescaped.
func (n normalizer) normalizeForm(body []byte) (text []byte, opaque bool) {
	values, err := url.ParseQuery(string(body))
	if err != nil || bytes.ContainsAny(body, nonFormChars) {
		return body, true
	}
	normal := make(url.Values, len(values))
	for _, name := range slices.Sorted(maps.Keys(values)) { // two may become one
		for _, value := range values[name] {
			normal.Add(n.normalizeText(name), n.normalizeText(value))
		}
	}
	return []byte(normal.Encode()), false
}

const nonFormChars = "\"{}<>\\ \t\r\n"

func (n normalizer) normalizeText(normalizeText string) string {
	return string(n.scheme.Text([]byte(normalizeText)))
}
