package redisnode

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

// A noRecorder is a [redis.OTelRecorder] that discards everything. Without it, go-redis
// would report a node's connections to the application's global recorder, including
// commands that the ACL may deny and sockets that the node closes on purpose.
type noRecorder struct{}

func (noRecorder) RecordOperationDuration(context.Context, time.Duration, redis.Cmder, int, error, redis.ConnInfo, int) {
}

func (noRecorder) RecordPipelineOperationDuration(context.Context, time.Duration, string, int, int, error, redis.ConnInfo, int) {
}

func (noRecorder) RecordConnectionCreateTime(context.Context, time.Duration, redis.ConnInfo) {}

func (noRecorder) RecordConnectionRelaxedTimeout(context.Context, int, redis.ConnInfo, string, string) {
}

func (noRecorder) RecordConnectionHandoff(context.Context, redis.ConnInfo, string) {}

func (noRecorder) RecordError(context.Context, string, redis.ConnInfo, string, bool, int) {}

func (noRecorder) RecordMaintenanceNotification(context.Context, redis.ConnInfo, string) {}

func (noRecorder) RecordConnectionWaitTime(context.Context, time.Duration, redis.ConnInfo) {}

func (noRecorder) RecordConnectionClosed(context.Context, redis.ConnInfo, string, error) {}

func (noRecorder) RecordPubSubMessage(context.Context, redis.ConnInfo, string, string, bool) {}

func (noRecorder) RecordStreamLag(context.Context, time.Duration, redis.ConnInfo, string, string, string) {
}
