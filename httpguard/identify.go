package httpguard

import (
	"crypto/sha256"
	"fmt"
	"net/http"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard/internal/reqbody"
)

// identify sets the key and fingerprints of x.request, and rewinds the body for the handler. It
// fails if the body of a request with a key cannot be fingerprinted.
func (x *exchange) identify(body []byte) error {
	buffered := x.r.Body.(*reqbody.Body)
	if x.options.Window > 0 {
		x.identifyByContent(body, buffered)
		return nil
	}
	x.request.Key.Operation = shortenKeyPart(x.Operation(x.r))
	if !x.options.NoRecord {
		if err := x.setFingerprints(body, buffered.Len()); err != nil {
			return err
		}
	}
	reqbody.RewindUnlessReplaced(x.r, buffered)
	return nil
}

// setFingerprints sets what detects the reuse of a key for another request: the fingerprints, and
// the path's mark. unread is the number of bytes of body that Operation has not read.
func (x *exchange) setFingerprints(body []byte, unread int) error {
	prints, opaque, err := x.fingerprints(x.r, body, body)
	if err != nil {
		return err
	}
	if unread < len(body) { // older versions let Fingerprint read only what Operation left
		older, _, _ := x.fingerprints(x.r, body, body[len(body)-unread:])
		prints = append(prints, older...)
	}
	x.request.Fingerprint, x.request.Alternates, x.opaque = prints[0], prints[1:], opaque
	if !x.PathAliases {
		x.path = newPathMark(x.r)
		x.options.Mark = x.path.addTo
	}
	return nil
}

// identifyByContent gives a request without a key one that is a digest of its content.
func (x *exchange) identifyByContent(body []byte, buffered *reqbody.Body) {
	x.request.Fingerprint = x.windowedFingerprint(x.r, body)
	reqbody.Rewind(x.r, buffered) // for Operation
	// Add the path, which can name the resource: a custom Operation and Fingerprint may both omit it.
	identity := fmt.Appendf(nil, "%s %s %s", x.r.Method, keylessPath(x.r, x.PathAliases), x.request.Fingerprint)
	x.request.Key.Value = fmt.Sprintf("%x", sha256.Sum256(identity))
	x.request.Key.Operation = shortenKeyPart(x.Operation(x.r))
	reqbody.Rewind(x.r, buffered)
}

// shortenKeyPart fits text into the 255-byte limit of an idempotency.Key field by replacing its
// tail with a digest. It also shortens text that already looks shortened, or a client could cause a
// collision by choosing the shortened form of another client's name as its own.
func shortenKeyPart(text string) string {
	const kept, mark = 128, " ~"
	looksShortened := len(text) == kept+len(mark)+2*sha256.Size && text[kept:kept+len(mark)] == mark
	if len(text) <= 255 && !looksShortened {
		return text
	}
	return fmt.Sprintf("%s%s%x", text[:kept], mark, sha256.Sum256([]byte(text)))
}

// windowedFingerprint returns the fingerprint that identifies a keyless request for KeylessWindow,
// using Schemes[0]. An invalid body is compared byte for byte, and left to the handler to reject.
func (i *idempotent) windowedFingerprint(r *http.Request, body []byte) fingerprint.Print {
	scheme := i.Schemes[0]
	print, err := i.Fingerprint(scheme, r, body)
	if err != nil {
		return scheme.Sum([]byte(r.URL.RawQuery), []byte(r.Header.Get("Content-Type")), body)
	}
	return print
}
