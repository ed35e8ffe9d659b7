package routers

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/quorumlock/quorumlock/examples/routers/connectguard"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/redlocktest"
)

const procedure = "/shop.Orders/Create"

type (
	product = wrapperspb.StringValue
	orderID = wrapperspb.Int64Value
)

var protocols = map[string]connect.ClientOption{
	"Connect":      connect.WithClientOptions(),
	"Connect JSON": connect.WithProtoJSON(),
	"Connect gzip": connect.WithSendGzip(),
	"gRPC":         connect.WithGRPC(),
	"gRPC-Web":     connect.WithGRPCWeb(),
}

// The middleware stores finalCodes. Both recipes free the key after refusalCodes.
var (
	finalCodes = map[connect.Code]bool{
		connect.CodeInvalidArgument: true, connect.CodeNotFound: true, connect.CodeAlreadyExists: true,
		connect.CodeFailedPrecondition: true, connect.CodeOutOfRange: true,
	}
	refusalCodes = map[connect.Code]bool{
		connect.CodeUnauthenticated: true, connect.CodePermissionDenied: true, connect.CodeResourceExhausted: true,
	}
)

// newProcedure returns a handler that answers with the number of its run. Its first run also calls
// first, unless that is nil, and returns its error.
func newProcedure(s *service, first func() error, options ...connect.HandlerOption) http.Handler {
	return connect.NewUnaryHandler(procedure, func(ctx context.Context, _ *connect.Request[product]) (*connect.Response[orderID], error) {
		run := s.purchase(ctx)
		if run == 1 && first != nil {
			if err := first(); err != nil {
				return nil, err
			}
		}
		return connect.NewResponse(wrapperspb.Int64(run)), nil
	}, options...)
}

func failWith(code connect.Code) func() error {
	return func() error { return connect.NewError(code, errDeclined) }
}

func serveIntercepted(s *service, first func() error, options ...connect.HandlerOption) *httptest.Server {
	options = append(options, connect.WithInterceptors(must(connectguard.Interceptor(s.guard, userOf))))
	return serveHTTP2(s.t, authenticate(newProcedure(s, first, options...)))
}

func serveBehindMiddleware(s *service, first func() error) *httptest.Server {
	return serveHTTP2(s.t, s.middleware()(newProcedure(s, first, connectguard.BehindMiddleware())))
}

type call struct{ user, key, product string }

// An outcome is a call's order or its error code.
type outcome struct {
	order int64
	code  connect.Code
}

func (c call) check(t *testing.T, server *httptest.Server, protocol connect.ClientOption, want outcome) {
	t.Helper()
	request := connect.NewRequest(wrapperspb.String(c.product))
	request.Header().Set("X-User", c.user)
	request.Header().Set("Idempotency-Key", c.key)
	client := connect.NewClient[product, orderID](server.Client(), server.URL+procedure, protocol)
	response, err := client.CallUnary(t.Context(), request)
	got := outcome{code: connect.CodeOf(err)}
	if err == nil {
		got = outcome{order: response.Msg.Value}
	}
	if got != want {
		t.Errorf("%+v: got %+v (%v), want %+v", c, got, err, want)
	}
}

func (s *service) orderBook() call { return call{"alice", s.key, "book"} }

func TestInterceptorReplaysInEveryProtocol(t *testing.T) {
	for name, protocol := range protocols {
		forEachGuard(t, name, func(t *testing.T, s *service) {
			server := serveIntercepted(s, nil)
			s.orderBook().check(t, server, protocol, outcome{order: 1})
			for _, other := range protocols {
				s.orderBook().check(t, server, other, outcome{order: 1})
			}
			call{"bob", s.key, "book"}.check(t, server, protocol, outcome{order: 2})
			call{"alice", s.key, "pen"}.check(t, server, protocol, outcome{code: connect.CodeInvalidArgument})
			call{"alice", "", "book"}.check(t, server, protocol, outcome{code: connect.CodeInvalidArgument})
			call{"", s.key, "book"}.check(t, server, protocol, outcome{code: connect.CodeUnauthenticated})
			s.checkEffects(2, 2)
		})
	}
}

func TestInterceptorStoresNoFailure(t *testing.T) {
	for _, name := range []string{"Connect", "gRPC", "gRPC-Web"} {
		for code := connect.CodeCanceled; code <= connect.CodeUnauthenticated; code++ {
			forEachGuard(t, name+"/"+code.String(), func(t *testing.T, s *service) {
				server := serveIntercepted(s, failWith(code))
				s.orderBook().check(t, server, protocols[name], outcome{code: code})
				s.checkEffects(1, 0)
				if s.transactional() || finalCodes[code] || refusalCodes[code] {
					s.orderBook().check(t, server, protocols[name], outcome{order: 2})
					s.checkEffects(2, 1)
					return
				}
				s.orderBook().check(t, server, protocols[name], outcome{code: connect.CodeUnavailable})
				s.checkEffects(1, 0)
			})
		}
	}
}

func TestInterceptorReconcilesUnavailable(t *testing.T) {
	s := newMemoryService(t, idempotency.Config{ExecTimeout: never, Reconciler: idempotency.RunAgain})
	server := serveIntercepted(s, failWith(connect.CodeUnavailable))
	for _, want := range []outcome{{code: connect.CodeUnavailable}, {order: 2}, {order: 2}} {
		s.orderBook().check(t, server, connect.WithGRPC(), want)
	}
}

func TestInterceptorReportsEndedLeaseAsUnavailable(t *testing.T) {
	s, locker := newTxService(t), redlocktest.New(t)
	handler := connect.NewUnaryHandler(procedure, func(ctx context.Context, _ *connect.Request[product]) (*connect.Response[orderID], error) {
		s.purchase(ctx)
		must(pgstore.Hold(ctx, locker, "stock:book")).Release(ctx)
		<-ctx.Done()
		return nil, ctx.Err()
	}, connect.WithInterceptors(must(connectguard.Interceptor(s.guard, userOf))))
	s.orderBook().check(t, serveHTTP2(t, authenticate(handler)), connect.WithGRPC(), outcome{code: connect.CodeUnavailable})
	s.checkEffects(1, 0)
}

func TestInterceptorKeepsHandlersErrorAfterTimeout(t *testing.T) {
	s := newMemoryService(t, idempotency.Config{ExecTimeout: 10 * time.Millisecond})
	handler := connect.NewUnaryHandler(procedure, func(ctx context.Context, _ *connect.Request[product]) (*connect.Response[orderID], error) {
		<-ctx.Done()
		return nil, connect.NewError(connect.CodeDeadlineExceeded, errDeclined)
	}, connect.WithInterceptors(must(connectguard.Interceptor(s.guard, userOf))))
	s.orderBook().check(t, serveHTTP2(t, authenticate(handler)), connect.WithGRPC(), outcome{code: connect.CodeDeadlineExceeded})
}

func TestInterceptorRejectsDuplicateOfCallThatPanics(t *testing.T) {
	forEachGuard(t, "gRPC", func(t *testing.T, s *service) {
		other := serveIntercepted(s, nil)
		server := serveIntercepted(s, func() error {
			s.orderBook().check(t, other, connect.WithGRPC(), outcome{code: connect.CodeUnavailable})
			panic(errDeclined)
		}, connect.WithRecover(func(context.Context, connect.Spec, http.Header, any) error {
			return connect.NewError(connect.CodeInternal, errDeclined)
		}))
		s.orderBook().check(t, server, connect.WithGRPC(), outcome{code: connect.CodeInternal})
		s.checkEffects(1, 0)
	})
}

func TestInterceptorSkipsProcedureWithoutSideEffects(t *testing.T) {
	server := serveIntercepted(newMemoryService(t, idempotency.Config{}), nil, connect.WithIdempotency(connect.IdempotencyNoSideEffects))
	call{}.check(t, server, connect.WithGRPC(), outcome{order: 1})
}

func TestMiddlewareReplaysOnlyConnectProtocol(t *testing.T) {
	for name, protocol := range protocols {
		forEachGuard(t, name, func(t *testing.T, s *service) {
			server := serveBehindMiddleware(s, nil)
			switch {
			case strings.HasPrefix(name, "Connect"):
				s.orderBook().check(t, server, protocol, outcome{order: 1})
				s.orderBook().check(t, server, protocol, outcome{order: 1})
				s.checkEffects(1, 1)
			case s.transactional():
				checkProblem(t, s, server, protocol, "#misconfigured")
				s.checkEffects(0, 0)
			default:
				s.orderBook().check(t, server, protocol, outcome{order: 1})
				checkProblem(t, s, server, protocol, "#replay-unavailable")
				s.checkEffects(1, 0)
			}
		})
	}
}

func TestMiddlewareDoesNotReplayGRPCFailure(t *testing.T) {
	for _, name := range []string{"gRPC", "gRPC-Web"} {
		s := newMemoryService(t, idempotency.Config{ExecTimeout: never})
		server := serveBehindMiddleware(s, failWith(connect.CodeUnavailable))
		s.orderBook().check(t, server, protocols[name], outcome{code: connect.CodeUnavailable})
		checkProblem(t, s, server, protocols[name], "#replay-unavailable")
		s.checkEffects(1, 0)
	}
}

// checkProblem checks that server's handler answers a call with the named problem, which the client
// reports as unknown.
func checkProblem(t *testing.T, s *service, server *httptest.Server, protocol connect.ClientOption, name string) {
	t.Helper()
	spy := serveHTTP2(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		server.Config.Handler.ServeHTTP(w, r)
		if link := w.Header().Get("Link"); !strings.Contains(link, name) {
			t.Errorf("got Link %q, want %s", link, name)
		}
	}))
	s.orderBook().check(t, spy, protocol, outcome{code: connect.CodeUnknown})
}

func TestMiddlewareStoresOnlyFinalConnectCodes(t *testing.T) {
	protocol := protocols["Connect"]
	for code := connect.CodeCanceled; code <= connect.CodeUnauthenticated; code++ {
		forEachGuard(t, code.String(), func(t *testing.T, s *service) {
			server := serveBehindMiddleware(s, failWith(code))
			s.orderBook().check(t, server, protocol, outcome{code: code})
			switch {
			case finalCodes[code]:
				s.orderBook().check(t, server, protocol, outcome{code: code})
				s.checkEffects(1, 0)
			case refusalCodes[code] || s.transactional():
				s.orderBook().check(t, server, protocol, outcome{order: 2})
				s.checkEffects(2, 1)
			default:
				checkProblem(t, s, server, protocol, "#outcome-unknown")
				s.checkEffects(1, 0)
			}
		})
	}
}

func TestMiddlewareReplaysConnectToClientWithoutGzip(t *testing.T) {
	s := newMemoryService(t, idempotency.Config{ExecTimeout: never})
	h := s.middleware()(newProcedure(s, nil, connectguard.BehindMiddleware()))
	for _, encoding := range []string{"gzip", "identity"} {
		r := newOrder(s.key, `"book"`)
		r.Header.Set("Accept-Encoding", encoding)
		if got := send(t, h, r); got.body != `"1"` {
			t.Errorf("%s: got %+v, want order 1 without compression", encoding, got)
		}
	}
}

func TestTransactionalGuardCommitsNoStream(t *testing.T) {
	const stream = "application/connect+json"
	for requestType, runs := range map[string]int64{stream: 0, "application/json": 1} {
		s := newTxService(t)
		r := newOrder(s.key, "{}")
		r.Header.Set("Content-Type", requestType)
		got := send(t, s.middleware()(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			s.purchase(r.Context())
			w.Header().Set("Content-Type", stream)
			w.WriteHeader(200)
		})), r)
		if got.status != 500 {
			t.Errorf("%s: got %+v, want 500", requestType, got)
		}
		s.checkEffects(runs, 0)
	}
}
