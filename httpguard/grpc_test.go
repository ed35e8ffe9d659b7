package httpguard_test

import (
	"io"
	"net/http"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/idempotency"
)

func TestGRPCResponseIsNotReplayed(t *testing.T) {
	for _, contentType := range []string{"application/grpc", "application/grpc-web+proto", "Application/GRPC+json"} {
		s := guardtest.NewService(t, httpguard.IdempotentConfig{}, idempotency.Config{})
		s.Create = func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", contentType)
			io.WriteString(w, "frame")
		}
		if a := s.Post(); a.Status != http.StatusOK || a.Body != "frame" {
			t.Errorf("%s: got %d %q", contentType, a.Status, a.Body)
		}
		guardtest.WantProblem(t, s.Post(), http.StatusConflict, "replay-unavailable")
		s.WantRuns(1)
	}
}
