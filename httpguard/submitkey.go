package httpguard

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"

	"github.com/quorumlock/quorumlock/fingerprint"
)

// submitKey returns the lock key for a request, built from the user, method, URL and a digest of
// intent, the result of SubmitConfig.Intent. The parts are unambiguous because colons in the user
// and method are escaped and the digest has a fixed length. aliases is SubmitConfig.PathAliases.
func submitKey(user string, r *http.Request, aliases bool, intent []byte) string {
	target := keylessPath(r, aliases)
	if query := sortedQuery(r.URL.RawQuery); query != "" {
		target += "?" + query
	}
	sum := sha256.Sum256(intent)
	return "submit:" + escapeKeyPart(user, "%:{}") + ":" + escapeKeyPart(r.Method, "%:{}") + ":" +
		escapeKeyPart(target, "{}") + ":" + hex.EncodeToString(sum[:8])
}

// defaultIntent is the default SubmitConfig.Intent. It returns the whole body, normalized as by
// [Fingerprint]. An empty body is treated as an empty JSON object.
func defaultIntent(r *http.Request, body []byte) []byte {
	if len(body) == 0 {
		return []byte("{}")
	}
	// On error, c.text is the raw body. Rejecting it is left to the handler.
	c, _ := normalizer{new(fingerprint.Scheme), maxLevels}.normalize(r.Header.Get("Content-Type"), r.Header.Get("Content-Encoding"), body)
	return c.text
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
