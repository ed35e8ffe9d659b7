package connectguard

import (
	"context"
	"math"

	"connectrpc.com/connect"

	"github.com/quorumlock/quorumlock/httpguard"
)

// BehindMiddleware returns the options for a handler that [httpguard.Idempotent] wraps. That
// middleware can replay only unary calls in the Connect protocol.
func BehindMiddleware() connect.HandlerOption {
	return connect.WithHandlerOptions(
		// A compressed response would also be replayed to a retry that does not accept its encoding.
		connect.WithCompressMinBytes(math.MaxInt),
		connect.WithInterceptors(connect.UnaryInterceptorFunc(markAborted)),
	)
}

// markAborted keeps a passing conflict from being stored. Its status, 409, is otherwise final.
func markAborted(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		response, err := next(ctx, req)
		if connect.CodeOf(err) == connect.CodeAborted {
			httpguard.RunOf(ctx).Means(httpguard.Ambiguous)
		}
		return response, err
	}
}
