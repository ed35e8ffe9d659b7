package httpguard

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// sentPath returns the escaped path that the client sent, which outer middleware such as
// [http.StripPrefix] may have changed in r.URL. If r has no RequestURI, it returns the path of r.URL.
func sentPath(r *http.Request) string {
	target, err := url.ParseRequestURI(r.RequestURI)
	if err != nil {
		return r.URL.EscapedPath()
	}
	return target.EscapedPath()
}

// keylessPath returns the path for the name of a record or lock that identifies r by its content.
// A rewritten path follows the one that the client sent, unless aliases is set. Both are needed,
// because a rewrite can also add to the path, such as a tenant from the host name.
func keylessPath(r *http.Request, aliases bool) string {
	sent, seen := sentPath(r), r.URL.EscapedPath()
	if aliases || sent == seen {
		return seen
	}
	return sent + " " + seen
}

// A pathMark is a digest of the path that a client sent with a key, or empty if any path matches. It
// follows the status in a stored response, where older versions ignore it. In the record's name or
// fingerprint, it would keep them from replaying the record.
type pathMark string

const pathLabel = " path=" // starts a pathMark

// newPathMark returns the mark of the path that r's client sent, whichever characters it escaped.
func newPathMark(r *http.Request) pathMark {
	var text []byte
	for segment := range strings.SplitSeq(sentPath(r), "/") {
		plain, _ := url.PathUnescape(segment) // the path's escapes are valid
		text = append(binary.BigEndian.AppendUint64(text, uint64(len(plain))), plain...)
	}
	return pathMark(fmt.Sprintf("%s%.16x", pathLabel, sha256.Sum256(text)))
}

// addTo returns the encoded response with the mark m.
func (m pathMark) addTo(response []byte) []byte {
	if !bytes.HasPrefix(response, []byte(format)) { // the application has stored data of its own
		return response
	}
	return bytes.Replace(response, []byte("\r\n"), []byte(m+"\r\n"), 1)
}

// conflictsWith reports whether the encoded response has the mark of another path.
func (m pathMark) conflictsWith(response []byte) bool {
	line, _, _ := bytes.Cut(response, []byte("\r\n"))
	return bytes.Contains(line, []byte(pathLabel)) && !bytes.HasSuffix(line, []byte(m))
}
