// Package connectguard has two recipes for connect-go. Copy one of its files into your service.
package connectguard

import (
	"context"
	"errors"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

// Interceptor returns a handler interceptor that executes a unary call once per Idempotency-Key, in
// the Connect, gRPC and gRPC-Web protocols. It requires a key unless the procedure is declared to
// have no side effects. It does not guard streams. Install it last, after authentication.
//
// It stores the response message, but no headers, trailers or errors.
func Interceptor(guard *idempotency.Guard, user func(context.Context) string) (connect.UnaryInterceptorFunc, error) {
	scheme, err := fingerprint.New(fingerprint.Config{})
	if err != nil {
		return nil, err
	}
	return func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			if req.Spec().IdempotencyLevel == connect.IdempotencyNoSideEffects {
				return next(ctx, req)
			}
			request, err := identifyCall(scheme, user(ctx), req)
			if err != nil {
				return nil, err
			}
			var response connect.AnyResponse
			var failure error
			var lostLock bool
			result, info, err := guard.Do(ctx, request, func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
				response, failure = next(ctx, req)
				transactional := pgstore.TxPgx[any](ctx) != nil // with any driver
				lostLock = transactional && errors.Is(ctx.Err(), context.Canceled)
				if failure != nil {
					return idempotency.Result{}, classifyFailure(failure)
				}
				return encodeResponse(response)
			})
			switch {
			case failure != nil && !lostLock:
				return nil, failure
			case err != nil:
				return nil, translateGuardError(err)
			case info.Ran:
				return response, nil
			}
			return decodeResponse(result)
		}
	}, nil
}

// identifyCall returns a key and a fingerprint that do not depend on the protocol or the codec.
func identifyCall(scheme *fingerprint.Scheme, user string, req connect.AnyRequest) (idempotency.Request, error) {
	if user == "" {
		return idempotency.Request{}, connect.NewError(connect.CodeUnauthenticated, errors.New("the caller is unknown"))
	}
	key := idempotency.Key{Operation: req.Spec().Procedure, Principal: user, Value: req.Header().Get("Idempotency-Key")}
	if key.Validate() != nil {
		return idempotency.Request{}, connect.NewError(connect.CodeInvalidArgument, errors.New("send an Idempotency-Key of 1 to 255 characters"))
	}
	content, err := proto.MarshalOptions{Deterministic: true}.Marshal(req.Any().(proto.Message))
	return idempotency.Request{Key: key, Fingerprint: scheme.Sum(content)}, err
}

// classifyFailure frees the key after a rejection. Unless the guard is transactional, handlers must
// return these codes only if they have changed nothing. Any other failure may have had an effect.
func classifyFailure(err error) error {
	switch connect.CodeOf(err) {
	case connect.CodeInvalidArgument, connect.CodeNotFound, connect.CodeAlreadyExists, connect.CodeFailedPrecondition,
		connect.CodeOutOfRange, connect.CodeUnauthenticated, connect.CodePermissionDenied, connect.CodeResourceExhausted:
		return idempotency.NoEffect(err)
	}
	return err
}

// translateGuardError omits the text of err, which can name hosts. The guard's Trace can log it.
func translateGuardError(err error) error {
	switch {
	case errors.Is(err, idempotency.ErrMismatch):
		return connect.NewError(connect.CodeInvalidArgument, idempotency.ErrMismatch)
	case errors.Is(err, idempotency.ErrNotReplayable):
		return connect.NewError(connect.CodeAlreadyExists, idempotency.ErrNotReplayable)
	}
	return connect.NewError(connect.CodeUnavailable, errors.New("the outcome is not known yet: retry with the same key"))
}

func encodeResponse(response connect.AnyResponse) (idempotency.Result, error) {
	stored, err := anypb.New(response.Any().(proto.Message))
	if err != nil {
		return idempotency.Result{}, err
	}
	data, err := proto.Marshal(stored)
	return idempotency.Result{Response: data}, err
}

// decodeResponse returns a dynamic message, because connect.NewResponse needs a concrete type.
func decodeResponse(result idempotency.Result) (connect.AnyResponse, error) {
	var stored anypb.Any
	if err := proto.Unmarshal(result.Response, &stored); err != nil {
		return nil, err
	}
	kind, err := protoregistry.GlobalTypes.FindMessageByURL(stored.TypeUrl)
	if err != nil {
		return nil, err
	}
	message := dynamicpb.NewMessage(kind.Descriptor())
	if err := stored.UnmarshalTo(message); err != nil {
		return nil, err
	}
	response := connect.NewResponse(message)
	response.Header().Set("Idempotent-Replayed", "true")
	return response, nil
}
