package httpguard_test

import (
	"io"
	"net/http"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
)

func TestGRPCResponseIsNotReplayed(t *testing.T) {
	for _, contentType := range []string{"application/grpc", "application/grpc-web+proto", "Application/GRPC+json"} {
		s := newService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		s.create = func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", contentType)
			io.WriteString(w, "frame")
		}
		if a := s.post(); a.status != http.StatusOK || a.body != "frame" {
			t.Errorf("%s: got %d %q", contentType, a.status, a.body)
		}
		wantProblem(t, s.post(), http.StatusConflict, "replay-unavailable")
		s.wantRuns(1)
	}
}
