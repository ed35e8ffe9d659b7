// Package normalize rewrites request bodies so that equivalent ones have the same bytes. Stored
// fingerprints cover its output, which therefore must not change.
package normalize

import (
	"cmp"
	"errors"
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/fingerprint"
)

// A Content is a normalized request body. It does not depend on the order of JSON
// members or form fields, the multipart boundary, or the compression level.
type Content struct {
	Kind string // media type; empty if missing or malformed
	Text []byte // the bytes that fingerprints cover: normalized if possible, else raw

	// Representation says what Text holds: "parts" for normalized multipart parts, "bytes" for
	// decompressed JSON that failed strict parsing, and otherwise "". Fingerprints cover it, so
	// that different representations cannot collide.
	Representation string

	// HasLegacy reports that a stored record of this body may have a different, legacy fingerprint,
	// which older versions computed from the raw body.
	HasLegacy bool

	// Opaque reports whether the body could not be normalized. If so, another
	// body may be equivalent even though its bytes differ.
	Opaque bool

	// Truncatable reports that the body exceeds the decompression limit, and that older versions may have
	// fingerprinted a prefix of the output. That fingerprint must be computed too; see normalization.truncate.
	Truncatable bool
}

// A normalization is the state of normalizing one request body.
type normalization struct {
	scheme *fingerprint.Scheme // normalizes JSON and Unicode text
	depth  int                 // how many more levels of nested multipart content may be normalized
	memory reservation         // this body's share of the process-wide limit on memory for normalizing

	// truncate reproduces a bug of older versions, to match their records: if the decompressor has
	// consumed all input on reaching the size limit, the rest of its output is ignored.
	truncate bool
}

// minJSONDepth is the JSON nesting depth that is accepted even if the scheme's limit is lower,
// because stores already hold records of requests nested that deeply.
const minJSONDepth = 64

// A Format holds the settings and request headers that determine how a body is normalized.
type Format struct {
	Scheme                *fingerprint.Scheme // normalizes JSON and Unicode text
	ContentType, Encoding string              // the Content-Type and Content-Encoding headers
}

// FormatOf returns the format of r's body.
func FormatOf(s *fingerprint.Scheme, r *http.Request) Format {
	return Format{s, r.Header.Get("Content-Type"), r.Header.Get("Content-Encoding")}
}

// Body returns the form of body that fingerprints cover, or a [*fingerprint.InputError] for JSON that
// fails strict parsing. For a large body, it may wait for a share of the memory limit. If truncate is
// set, it returns the form that older versions used; see Content.Truncatable.
func (f Format) Body(body []byte, truncate bool) (Content, error) {
	n := normalization{scheme: f.Scheme, depth: maxLevels, truncate: truncate}
	n.memory.bodySize = int64(len(body))
	defer n.memory.release()
	return n.normalizeContent(f.ContentType, f.Encoding, body)
}

// Legacy returns what older versions fingerprinted: the raw body and its media type.
func (f Format) Legacy(body []byte) Content {
	c := Content{Kind: mediaType(f.ContentType), Text: body}
	if isJSON(c.Kind) {
		c.Kind += " " + f.Encoding
	}
	return c
}

// normalizeContent normalizes a request body, a decompressed body or one multipart part.
func (n *normalization) normalizeContent(contentType, encoding string, body []byte) (Content, error) {
	kind, parameters, err := parseMediaType(contentType)
	// badParams is true for a type such as "application/json; utf-8". Legacy
	// fingerprints treat such a request as having no media type.
	badParams := errors.Is(err, mime.ErrInvalidMediaParameter)
	if err != nil && !badParams {
		kind = ""
	}
	c := Content{Kind: kind, Text: body, HasLegacy: badParams}
	if len(body) == 0 {
		return c, nil
	}
	if kind == formType || strings.HasPrefix(kind, "multipart/") {
		n.memory.heavy = true
	}
	if isJSON(kind) {
		// Try JSON regardless of Content-Encoding: outer middleware may have
		// decompressed the body without removing the header.
		n.memory.reserve(int64(len(body)))
		limits := fingerprint.Limits{Bytes: len(body), Depth: max(minJSONDepth, n.scheme.Limits().Depth)}
		canonical, err := n.scheme.Canonical(nil, body, limits)
		switch {
		case err == nil:
			c.Text = canonical
			return c, nil
		case badParams && encoding == "":
			return Content{Text: body, Opaque: true}, nil // the handler may still accept it
		case encoding == "":
			return c, err
		}
	}
	if encoding != "" {
		plain, status := n.decompress(encoding, body)
		if status == decompressed {
			return n.normalizeDecompressed(contentType, plain), nil
		}
		if isJSON(kind) {
			c.Kind += " " + encoding
		}
		if isJSON(kind) || status != notCompressed {
			c.Opaque = true
			c.Truncatable = status == truncatable
			return c, nil
		}
	}
	switch {
	case kind == formType:
		n.memory.reserve(int64(len(body)))
		c.Text, c.Opaque = n.normalizeForm(body)
		c.HasLegacy = badParams || string(c.Text) != string(body)
	case strings.HasPrefix(kind, "multipart/"):
		n.memory.reserve(int64(len(body)))
		parts, opaque, ok := n.normalizeMultipart(parameters["boundary"], body)
		if !ok {
			c.Opaque = true
			return c, nil
		}
		c.Text = parts
		c.Representation = "parts"
		c.HasLegacy = true
		c.Opaque = opaque
	default:
		malformedType := kind == "" && contentType != ""
		mayBeStructured := strings.HasPrefix(kind, "application/") && kind != "application/octet-stream"
		c.Opaque = malformedType || mayBeStructured
	}
	return c, nil
}

// normalizeDecompressed normalizes a body that has been decompressed. JSON that fails strict parsing
// is no error here: it is compared byte for byte, and the handler decides whether to reject it.
func (n *normalization) normalizeDecompressed(contentType string, plain []byte) Content {
	c, err := n.normalizeContent(contentType, "", plain)
	if err != nil {
		c.Representation = "bytes"
		c.Opaque = true
	}
	c.HasLegacy = true
	return c
}

// mediaType returns contentType without its parameters, or "" if it is malformed.
func mediaType(contentType string) string {
	media, _, err := parseMediaType(contentType)
	if err != nil {
		return ""
	}
	return media
}

// isJSON reports whether the media type is application/json or ends in +json.
func isJSON(media string) bool {
	return media == "application/json" || strings.HasSuffix(media, "+json")
}

// Query returns the query with its parameters sorted by name. Those with the same name keep
// their order, because a=1&a=2 may not mean the same as a=2&a=1.
func Query(raw string) string {
	if raw == "" {
		return ""
	}
	parameters := strings.Split(raw, "&")
	slices.SortStableFunc(parameters, func(a, b string) int {
		nameA, _, _ := strings.Cut(a, "=")
		nameB, _, _ := strings.Cut(b, "=")
		return cmp.Compare(nameA, nameB)
	})
	return strings.Join(parameters, "&")
}
