package redlock

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/google/uuid"
)

func TestTokensIgnoreUUIDSource(t *testing.T) {
	uuid.SetRand(strings.NewReader(strings.Repeat("x", 1024)))
	defer uuid.SetRand(nil)
	if a, b := newToken(), newToken(); a == b {
		t.Errorf("token %s was generated twice", a)
	}
}

func TestTokensDoNotLeak(t *testing.T) {
	token := newToken()
	raw := string(token)
	inJSON, _ := json.Marshal(map[string]any{"token": token})
	var logged strings.Builder
	slog.New(slog.NewTextHandler(&logged, nil)).Info("x", "token", token)
	for _, s := range []string{fmt.Sprint(token), fmt.Sprintf("%v %+v %#v %s %q", token, token, token, token, token), string(inJSON), logged.String()} {
		if strings.Contains(s, raw) {
			t.Errorf("raw token appears in %q", s)
		}
		if !strings.Contains(s, token.Digest()) {
			t.Errorf("no digest in %q", s)
		}
	}
	if Token("").Digest() != "" {
		t.Error("empty token has a nonempty digest")
	}
}
