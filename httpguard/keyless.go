package httpguard

import (
	"crypto/sha256"
	"fmt"
	"net/http"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard/internal/reqbody"
	"github.com/quorumlock/quorumlock/internal/guardcall"
)

// serveKeyless handles a request that has a guarded method but no key. If Required is set, it
// rejects the request. With KeylessWindow and a principal, it detects duplicates by their content.
// Otherwise the handler runs without a record, in a transaction if the guard is transactional.
func (i *idempotent) serveKeyless(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if i.Required {
		i.keyMissingProblem().write(w, r, i.DocsURL)
		return
	}
	i.offerToSubmitOnce(w, r, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hasWindow := i.KeylessWindow > 0 && RunOf(r.Context()) == nil
		if !hasWindow && !i.transactional {
			next.ServeHTTP(w, r)
			return
		}
		principal := i.Principal(r)
		switch {
		case hasWindow && principal != "":
			i.serveWindowed(w, r, principal, next)
		case i.transactional:
			i.runUnrecorded(w, r, principal, next)
		default:
			next.ServeHTTP(w, r)
		}
	}))
}

// serveWindowed guards a keyless request for KeylessWindow, under a key derived from its content.
func (i *idempotent) serveWindowed(w http.ResponseWriter, r *http.Request, principal string, next http.Handler) {
	body, r, ok := bufferOrReject(w, r, i.MaxBody, i.DocsURL)
	if !ok {
		return
	}
	defer reqbody.RemoveUploads(r, r.MultipartForm)
	buffered := r.Body.(*reqbody.Body)
	c := guardCall{Options: guardcall.Options{Wait: i.Wait, Window: i.KeylessWindow, SharedDeadline: true}, keyless: true}
	c.Fingerprint = i.windowedFingerprint(r, body)
	reqbody.Rewind(r, buffered) // for Operation
	// Add the path, which can name the resource: a custom Operation and Fingerprint may both omit it.
	identity := fmt.Appendf(nil, "%s %s %s", r.Method, keylessPath(r, i.PathAliases), c.Fingerprint)
	c.Key = i.scopeKey(r, principal, fmt.Sprintf("%x", sha256.Sum256(identity)))
	reqbody.Rewind(r, buffered)
	i.runOrReplay(w, r, c, next)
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
