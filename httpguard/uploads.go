package httpguard

import (
	"mime/multipart"
	"net/http"
)

// removeUploads deletes the temporary files of a form that was parsed on r, which is a copy of a
// request. Package net/http does so only for the original. The form that r had when it was copied
// is inherited, and belongs to someone else.
func removeUploads(r *http.Request, inherited *multipart.Form) {
	if r.MultipartForm != nil && r.MultipartForm != inherited {
		r.MultipartForm.RemoveAll()
	}
}

// serveCopy passes r, which is a copy of a request, to next.
func serveCopy(next http.Handler, w http.ResponseWriter, r *http.Request) {
	defer removeUploads(r, r.MultipartForm)
	next.ServeHTTP(w, r)
}
