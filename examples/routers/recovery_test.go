package routers

import (
	"net/http"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5/middleware"
)

func TestRecoveryInsideGuardRollsBackSuccess(t *testing.T) {
	succeedAndPanic := func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusCreated)
		w.Write([]byte("order"))
		panic(errDeclined)
	}
	panics := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(errDeclined) })
	upgrading := func(next http.Handler) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			r.Header.Set("Connection", "Upgrade")
			next.ServeHTTP(w, r)
		}
	}
	for name, newRouter := range map[string]func(*service) http.Handler{
		"chi": func(s *service) http.Handler {
			return newChi(s, middleware.Recoverer(http.HandlerFunc(succeedAndPanic)).ServeHTTP)
		},
		"chi with Upgrade":          func(s *service) http.Handler { return upgrading(newChi(s, middleware.Recoverer(panics).ServeHTTP)) },
		"chi with Upgrade, outside": func(s *service) http.Handler { return upgrading(newChi(s, panics)) },
		"Gin": func(s *service) http.Handler {
			return newGinWith(s, gin.WrapF(succeedAndPanic), ginRecipe(s), gin.RecoveryWithWriter(nil))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTxService(t)
			checkNotStored(t, s, newRouter(s), http.StatusInternalServerError)
		})
	}
}

func TestLateTimeoutOfChiKeepsSuccess(t *testing.T) {
	s := newTxService(t)
	router := newChi(s, middleware.Timeout(time.Millisecond)(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusCreated)
		<-r.Context().Done()
	})).ServeHTTP)
	if got := send(t, router, newOrder(s.key, "{}")); got.status != http.StatusCreated {
		t.Errorf("got %+v, want 201", got)
	}
	s.checkEffects(1, 1)
}
