package reqbody

import (
	"context"
	"mime/multipart"
	"net/http"
	"sync"
)

// RemoveUploads deletes the temporary files of a multipart form that was parsed on r, a copy of a
// request; net/http does so only for the original. It spares inherited, the form that r had when it
// was copied. If r's context comes from KeepUploads, the deletion waits for its remove function.
func RemoveUploads(r *http.Request, inherited *multipart.Form) {
	if r.MultipartForm == nil || r.MultipartForm == inherited {
		return
	}
	kept, inTx := r.Context().Value(keptUploadsKey{}).(*keptUploads)
	if !inTx || !kept.add(r.MultipartForm) {
		r.MultipartForm.RemoveAll()
	}
}

// ServeCopy passes r, a copy of a request, to next, and then removes the uploads that next parsed.
func ServeCopy(next http.Handler, w http.ResponseWriter, r *http.Request) {
	defer RemoveUploads(r, r.MultipartForm)
	next.ServeHTTP(w, r)
}

// KeepUploads returns a context whose requests keep their uploads until remove is called, so that
// the functions of pgstore.AfterCommit can read them.
func KeepUploads(ctx context.Context) (_ context.Context, remove func()) {
	kept := new(keptUploads)
	return context.WithValue(ctx, keptUploadsKey{}, kept), kept.remove
}

type keptUploadsKey struct{} // the context key of the uploaded files that must outlast a transaction

// keptUploads holds multipart forms whose temporary files must outlast the handler's transaction.
type keptUploads struct {
	mu      sync.Mutex        // guards the fields below
	forms   []*multipart.Form // the forms whose temporary files are deleted after the transaction
	removed bool              // the temporary files have been deleted, so no more forms are kept
}

// add keeps form's files until remove is called. It reports false if remove has already been
// called, as can happen behind [http.TimeoutHandler].
func (k *keptUploads) add(form *multipart.Form) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.removed {
		return false
	}
	k.forms = append(k.forms, form)
	return true
}

// remove deletes the temporary files of the multipart forms that were kept for a handler's transaction.
func (k *keptUploads) remove() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, form := range k.forms {
		form.RemoveAll()
	}
	k.forms = nil
	k.removed = true
}
