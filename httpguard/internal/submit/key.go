package submit

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard/internal/normalize"
)

// Key returns a request's lock key: a prefix, the user, r's method, target (a path), and a digest of r's query
// and of intent, the result of SubmitConfig.Intent. The parts are unambiguous because colons in the user and
// method are escaped, a question mark shows that there is a query, and the digest has a fixed length. The key is
// a stored format.
func Key(user string, r *http.Request, target string, intent []byte) string {
	digest := sha256.New()
	if query := normalize.Query(r.URL.RawQuery); query != "" { // it may hold a secret, and keys appear in logs
		target += "?"
		fmt.Fprintf(digest, "%d:%s", len(query), query)
	}
	digest.Write(intent)
	return "submit:" + escapeKeyPart(user, "%:{}") + ":" + escapeKeyPart(r.Method, "%:{}") + ":" +
		escapeKeyPart(target, "{}") + ":" + hex.EncodeToString(digest.Sum(nil)[:8])
}

// DefaultIntent is the default SubmitConfig.Intent. It returns the whole body, normalized as by
// httpguard.Fingerprint. An empty body is treated as an empty JSON object.
func DefaultIntent(r *http.Request, body []byte) []byte {
	if len(body) == 0 {
		return []byte("{}")
	}
	// On error, c.Text is the raw body. Rejecting it is left to the handler.
	c, _ := normalize.FormatOf(new(fingerprint.Scheme), r).Body(body, false)
	return c.Text
}

// maxEscapedPart is the maximum length of an escaped key part. Three parts and a
// prefix must fit in the 1,024-byte limit for lock keys.
const maxEscapedPart = 256

// escapeKeyPart percent-encodes the non-printable bytes, and those in special, in the user, method or URL of a lock
// key. Braces need escaping because Redis treats them as a hash tag. A result longer than maxEscapedPart is replaced
// by "%~" and a digest. That cannot collide with a short part, because no escape sequence or path begins with "%~".
func escapeKeyPart(part, special string) string {
	var b strings.Builder
	for i := range len(part) {
		if c := part[i]; c <= ' ' || c >= 0x7f || strings.IndexByte(special, c) >= 0 {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	if b.Len() <= maxEscapedPart {
		return b.String()
	}
	return fmt.Sprintf("%%~%x", sha256.Sum256([]byte(part)))
}
