package page

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/quorumlock/quorumlock/examples/orders/internal/page/scene"
)

// Handler returns a handler that serves the page at /, its assets under /page/
// and queries at /scene. If live is true, the page includes controls for a
// running shop, whose API the caller must serve under /demo/.
func Handler(a Asker, live bool) (http.Handler, error) {
	page, err := fill(a, content{Charset: "utf-8", Live: live})
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Content-Security-Policy", "default-src 'self'; img-src data:; style-src 'self' 'unsafe-inline'; frame-ancestors 'none'")
		w.Write(page)
	})
	mux.Handle("GET /page/", http.StripPrefix("/page/", http.FileServerFS(files)))
	mux.HandleFunc("POST /scene", func(w http.ResponseWriter, r *http.Request) {
		question, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<14))
		if err != nil {
			http.Error(w, "request body exceeds 16 KiB", http.StatusRequestEntityTooLarge)
			return
		}
		answer, err := a.Ask(oneLine(question))
		if err != nil {
			status := http.StatusInternalServerError
			if errors.Is(err, ErrTooLong) {
				status = http.StatusServiceUnavailable
			}
			http.Error(w, err.Error(), status)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		var wrong struct{ Wrong *scene.WrongError }
		if json.Unmarshal(answer, &wrong) == nil && wrong.Wrong != nil {
			w.WriteHeader(http.StatusBadRequest)
		}
		w.Write(answer)
	})
	return mux, nil
}

// oneLine replaces line breaks with spaces. This preserves valid JSON, where
// line breaks occur only between tokens.
func oneLine(text []byte) []byte {
	line := make([]byte, len(text))
	for i, c := range text {
		if c == '\n' || c == '\r' {
			c = ' '
		}
		line[i] = c
	}
	return line
}
