package redisnode

import (
	"reflect"
	"strings"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// CopiedOptions maps the name of each [redis.Options] field to whether [New] copies it.
// The other fields are irrelevant to locking or are overridden.
var CopiedOptions = map[string]bool{
	"Network": true, "Addr": true, "Dialer": true, "DialTimeout": true, "TLSConfig": true,
	"Username": true, "Password": true, "AuthEmptyPassword": true,
	"CredentialsProvider": true, "CredentialsProviderContext": true, "StreamingCredentialsProvider": true,
	"DB": true, "ClientName": true, "Protocol": true, "OnConnect": true,
	"IdentitySuffix": true, "DisableIdentity": true, "DisableIndentity": true,

	"NodeAddress": false, "MaintNotificationsConfig": false, "PushNotificationProcessor": false, // cluster migrations
	"MaxRetries": false, "MinRetryBackoff": false, "MaxRetryBackoff": false, "Limiter": false, "FailingTimeoutSeconds": false, "UnstableResp3": false,
	"DialerRetries": false, "DialerRetryTimeout": false, "DialerRetryBackoff": false, "MaxConcurrentDials": false,
	"ReadTimeout": false, "WriteTimeout": false, "PoolTimeout": false, "ContextTimeoutEnabled": false,
	"ReadBufferSize": false, "WriteBufferSize": false, "PipelineReadBufferSize": false, "PipelineWriteBufferSize": false,
	"PoolFIFO": false, "PoolSize": false, "MinIdleConns": false, "MaxIdleConns": false, "MaxActiveConns": false,
	"PipelinePoolSize": false, "PipelineMinIdleConns": false, "AutoPipelineOptions": false,
	"ConnMaxIdleTime": false, "ConnMaxLifetime": false, "ConnMaxLifetimeJitter": false, "ConnMaxLifetimeReapInterval": false,
	"ClientSideCache": false, "ClientSideCacheConfig": false, "ClientSideCacheStrategy": false, "ClientSideCacheTrackingMode": false,
	"ClientSideCacheable": false, "ClientSideCacheRefreshOnInvalidate": false, "ClientSideCacheCoalesceMisses": false,
	"ClientSideCacheInvalidationBatchWindow": false, "CommandMetadata": false, "OTelRecorder": false,
}

// connOptions returns the options for a node's connections: the fields of opts that [CopiedOptions]
// marks, with defaults filled in, for a client with one connection that never retries a command.
func connOptions(opts *redis.Options) redis.Options {
	o := redis.Options{
		// Operations are ordered only within a single connection.
		PoolSize:         1,
		PipelinePoolSize: -1,
		// Only the lane may resend an operation.
		MaxRetries:            -1,
		DialerRetries:         1,
		ContextTimeoutEnabled: true,
		// The connection lives until it fails.
		ConnMaxIdleTime:          -1,
		ConnMaxLifetime:          -1,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
		OTelRecorder:             noRecorder{},
	}
	from, to := reflect.ValueOf(opts).Elem(), reflect.ValueOf(&o).Elem()
	for i := range from.NumField() {
		if CopiedOptions[from.Type().Field(i).Name] {
			to.Field(i).Set(from.Field(i))
		}
	}
	if o.Addr == "" {
		o.Addr = "localhost:6379"
	}
	if o.Network == "" {
		o.Network = "tcp"
		if strings.HasPrefix(o.Addr, "/") {
			o.Network = "unix"
		}
	}
	if o.DialTimeout <= 0 {
		o.DialTimeout = DialTimeout
	}
	if o.Protocol == 0 {
		o.Protocol = 2 // RESP3 push messages are not needed
	}
	return o
}
