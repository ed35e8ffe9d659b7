package httpguard

import (
	"context"
	"mime/multipart"
	"net/http"
	"sync"
)

// removeUploads deletes the temporary files of a form that was parsed on r, which is a copy of a
// request. Package net/http does so only for the original. The form that r had when it was copied
// is inherited, and belongs to someone else. Inside a transaction, it leaves the files to keepUploads.
func removeUploads(r *http.Request, inherited *multipart.Form) {
	if r.MultipartForm == nil || r.MultipartForm == inherited {
		return
	}
	kept, inTx := r.Context().Value(keptUploadsKey{}).(*keptUploads)
	if !inTx || !kept.add(r.MultipartForm) {
		r.MultipartForm.RemoveAll()
	}
}

// serveCopy passes r, which is a copy of a request, to next.
func serveCopy(next http.Handler, w http.ResponseWriter, r *http.Request) {
	defer removeUploads(r, r.MultipartForm)
	next.ServeHTTP(w, r)
}

// keepUploads returns a context whose requests keep their uploads until remove is called, so that
// the functions of pgstore.AfterCommit can read them.
func keepUploads(ctx context.Context) (_ context.Context, remove func()) {
	kept := new(keptUploads)
	return context.WithValue(ctx, keptUploadsKey{}, kept), kept.remove
}

type keptUploadsKey struct{}

type keptUploads struct {
	mu      sync.Mutex // guards the fields below
	forms   []*multipart.Form
	removed bool
}

// add keeps form. It reports false if that is too late, as it can be behind [http.TimeoutHandler].
func (k *keptUploads) add(form *multipart.Form) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.removed {
		return false
	}
	k.forms = append(k.forms, form)
	return true
}

func (k *keptUploads) remove() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, form := range k.forms {
		form.RemoveAll()
	}
	k.forms = nil
	k.removed = true
}
