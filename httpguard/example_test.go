package httpguard_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/memstore"
	"github.com/quorumlock/quorumlock/redlock"
)

type userKey struct{}

// login is a stand-in for authentication middleware, which must run first.
func login(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), userKey{}, "u1001")))
	})
}

func user(r *http.Request) string {
	id, _ := r.Context().Value(userKey{}).(string)
	return id
}

// In this example, a retry with a key and a double click without one both receive
// the original response.
func ExampleIdempotentConfig_doubleClicks() {
	guard, err := idempotency.New(memstore.New(nil), idempotency.Config{}) // use a shared store in production
	if err != nil {
		log.Fatal(err)
	}
	protect, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{
		Principal: user, Wait: 10 * time.Second, KeylessWindow: 10 * time.Second,
	})
	if err != nil {
		log.Fatal(err)
	}
	http.Handle("POST /orders", login(protect(http.HandlerFunc(createOrder))))
}

func createOrder(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusCreated) }

// In this example, the second click of a double click receives 429. It requires
// three Redis masters.
func ExampleSubmitOnce() {
	locker, err := redlock.Dial([]string{"redis://10.0.0.1:6379", "redis://10.0.0.2:6379", "redis://10.0.0.3:6379"}, redlock.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close(context.Background())
	once, err := httpguard.SubmitOnce(httpguard.Quorum(locker), httpguard.SubmitConfig{
		Principal: user,
		Decided: func(r *http.Request, d httpguard.Decision, err error) {
			if d == httpguard.Unavailable {
				log.Print("responding with 503: ", err) // also record a metric and alert on it
			}
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("POST /orders", login(once(http.HandlerFunc(createOrder))))
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", mux))
}

func ExampleIdempotent() {
	guard, err := idempotency.New(memstore.New(nil), idempotency.Config{Retention: 24 * time.Hour})
	if err != nil {
		log.Fatal(err)
	}
	idempotent, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: user, Required: true})
	if err != nil {
		log.Fatal(err)
	}
	orders := 0
	server := httptest.NewServer(login(idempotent(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		orders++
		w.WriteHeader(http.StatusCreated)
		fmt.Fprintf(w, "order %d", orders)
	}))))
	defer server.Close()

	post := func(key, body string) {
		r, err := http.NewRequest("POST", server.URL+"/orders", strings.NewReader(body))
		if err != nil {
			log.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/json")
		if key != "" {
			r.Header.Set("Idempotency-Key", key)
		}
		res, err := server.Client().Do(r)
		if err != nil {
			log.Fatal(err)
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		if err != nil {
			log.Fatal(err)
		}
		if res.StatusCode >= 400 {
			fmt.Println(res.Status)
			return
		}
		fmt.Printf("%s: %s, replayed: %t\n", res.Status, text, res.Header.Get("Idempotent-Replayed") == "true")
	}
	post(`"req-001"`, `{"productId": 42, "quantity": 1}`)
	post(`"req-001"`, `{"quantity": 1, "productId": 42}`)
	post(`"req-001"`, `{"productId": 42, "quantity": 2}`)
	post(`"req-002"`, `{"productId": 42, "quantity": 2}`)
	post("", `{"productId": 42, "quantity": 1}`)
	// Output:
	// 201 Created: order 1, replayed: false
	// 201 Created: order 1, replayed: true
	// 422 Unprocessable Entity
	// 201 Created: order 2, replayed: false
	// 400 Bad Request
}

// In this example, a handler crashes after inserting an order but before its
// response is stored. On the next retry, the Reconciler finds the order and
// supplies the response.
func ExampleResponse_Result() {
	type userAndKey struct{ user, key string }
	orders := map[userAndKey]string{{"u1001", "req-001"}: "o1001"} // stand-in for the orders table
	guard, err := idempotency.New(memstore.New(nil), idempotency.Config{
		Reconciler: func(ctx context.Context, r idempotency.Record) (idempotency.Verdict, error) {
			// Match the user too: another user may have chosen the same key.
			id, there := orders[userAndKey{r.Key.Principal, r.Key.Value}]
			if !there {
				// This is safe only because a unique constraint on (user, key)
				// rejects a stale write from the earlier attempt.
				return idempotency.DidNotHappen(), nil
			}
			return idempotency.Happened(httpguard.Response{
				Status: http.StatusCreated,
				Header: http.Header{"Location": {"/orders/" + id}},
				Body:   []byte(id),
			}.Result()), nil
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	idempotent, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: user})
	if err != nil {
		log.Fatal(err)
	}
	died := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("after the commit") })
	handler := login(idempotent(died))

	for range 2 {
		func() {
			defer func() { recover() }() // as net/http does
			r := httptest.NewRequest("POST", "/orders", nil)
			r.Header.Set("Idempotency-Key", "req-001")
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, r)
			fmt.Println(w.Code, w.Header().Get("Location"), w.Body)
		}()
	}
	// Output:
	// 201 /orders/o1001 o1001
}

// This example reports the handler's effect explicitly where the status code
// would be misleading.
func ExampleRun_Means() {
	reserve := func(context.Context) error { return nil }
	commit := func(context.Context) error { return nil }
	notify := func(context.Context) error { return nil }
	_ = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		run := httpguard.RunOf(r.Context()) // nil without a key; Means accepts a nil receiver
		if err := reserve(r.Context()); err != nil {
			run.Means(httpguard.NoEffect) // a retry may run immediately
			http.Error(w, "reservation failed", http.StatusServiceUnavailable)
			return
		}
		if err := commit(r.Context()); err != nil {
			http.Error(w, "order status unknown", http.StatusInternalServerError) // 5xx is Ambiguous by default
			return
		}
		run.Means(httpguard.Final)
		if err := notify(r.Context()); err != nil {
			http.Error(w, "order placed, but notification failed", http.StatusInternalServerError)
			return
		}
		w.WriteHeader(http.StatusCreated)
	})
}

// If clients already send a request ID that stays the same across retries, it
// can serve as the idempotency key without client changes.
func ExampleIdempotentConfig_anotherHeader() {
	guard, err := idempotency.New(memstore.New(nil), idempotency.Config{})
	if err != nil {
		log.Fatal(err)
	}
	idempotent, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{
		Principal: func(r *http.Request) string { return r.Header.Get("User") },
		KeyHeader: "X-Request-Id",
	})
	if err != nil {
		log.Fatal(err)
	}
	http.Handle("POST /orders", idempotent(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusCreated)
	})))
}
