package httpguard

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/fingerprint"
)

// submitKey names one submission: who sends what where. As a colon in user or
// method is escaped and the digest has a fixed length, it tells apart whatever
// differs in any of the parts.
func submitKey(user string, r *http.Request, intent []byte) string {
	target := r.URL.EscapedPath()
	if query := sortedQuery(r.URL.RawQuery); query != "" {
		target += "?" + query
	}
	sum := sha256.Sum256(intent)
	return "submit:" + escapeKeyPart(user, "%:{}") + ":" + escapeKeyPart(r.Method, "%:{}") + ":" +
		escapeKeyPart(target, "{}") + ":" + hex.EncodeToString(sum[:8])
}

// defaultIntent returns the whole body, normalized as by [Fingerprint]. An empty
// body is treated as an empty JSON object.
func defaultIntent(r *http.Request, body []byte) []byte {
	if len(body) == 0 {
		return []byte("{}")
	}
	// With an error it is the bytes: what is wrong with them is the handler's to say.
	c, _ := normalizer{new(fingerprint.Scheme), maxLevels}.normalize(r.Header.Get("Content-Type"), r.Header.Get("Content-Encoding"), body)
	return c.text
}

// mediaType is what Content-Type says, without parameters; empty if it says nothing
// that can be read.
func mediaType(contentType string) string {
	media, _, err := mime.ParseMediaType(contentType)
	if err != nil {
		return ""
	}
	return media
}

func isJSON(media string) bool {
	return media == "application/json" || strings.HasSuffix(media, "+json")
}

// sortedQuery is a query with its parameters in the order of their names. Those of
// one name stay as they are: a=1&a=2 may mean something else than a=2&a=1.
func sortedQuery(raw string) string {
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

// maxPart is how long a part may be as it is: with three of them a key stays
// below the 1024 bytes that a lock takes, prefix included.
const maxPart = 256

// escapeKeyPart percent-encodes non-printable bytes and those in special. Braces
// need escaping because Redis treats them as a hash tag. A result longer than
// maxPart is replaced by "%~" and a digest; no escape sequence or path begins with
// that prefix.
func escapeKeyPart(part, special string) string {
	var b strings.Builder
	for i := range len(part) {
		if c := part[i]; c <= ' ' || c >= 0x7f || strings.IndexByte(special, c) >= 0 {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	if b.Len() <= maxPart {
		return b.String()
	}
	return fmt.Sprintf("%%~%x", sha256.Sum256([]byte(part)))
}
