package redisaddr

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/redis/go-redis/v9"
)

// The library and the commands share these steps of finding a group's master. Each
// makes its own connections, and decides when to ask which server.

// SentinelOptions returns the options for logging in to the sentinels of o and to their
// master. Neither has an address.
func SentinelOptions(o *redis.FailoverOptions) (sentinel, master redis.Options) {
	sentinel = redis.Options{
		Username: o.SentinelUsername, Password: o.SentinelPassword, AuthEmptyPassword: o.SentinelAuthEmptyPassword,
		TLSConfig: o.TLSConfig,
	}
	master = redis.Options{
		Username: o.Username, Password: o.Password, AuthEmptyPassword: o.AuthEmptyPassword, DB: o.DB,
		ClientName: o.ClientName, Protocol: o.Protocol, TLSConfig: o.TLSConfig, DialTimeout: o.DialTimeout,
	}
	return sentinel, master
}

// MemberOptions returns the options for logging in to any member of the cluster o. They
// have no address.
func MemberOptions(o *redis.ClusterOptions) redis.Options {
	return redis.Options{
		Username: o.Username, Password: o.Password, AuthEmptyPassword: o.AuthEmptyPassword,
		ClientName: o.ClientName, Protocol: o.Protocol, TLSConfig: o.TLSConfig, DialTimeout: o.DialTimeout,
	}
}

// A Server is a client of one server, such as a [redis.Client] or a [redis.Conn].
type Server interface {
	Do(ctx context.Context, args ...any) *redis.Cmd
	PTTL(ctx context.Context, key string) *redis.DurationCmd
}

// AskSentinel returns the address of the named master according to the sentinel s.
func AskSentinel(ctx context.Context, s Server, name string) (string, error) {
	reply, err := s.Do(ctx, "sentinel", "get-master-addr-by-name", name).StringSlice()
	noAddress := err == nil && len(reply) != 2
	switch {
	case errors.Is(err, redis.Nil) || noAddress:
		return "", fmt.Errorf("no master is named %q: check master_name", name)
	case err != nil:
		return "", err
	}
	return net.JoinHostPort(reply[0], reply[1]), nil
}

// AskMember returns the address of the master of key according to the cluster member s,
// whose own address is addr.
func AskMember(ctx context.Context, s Server, addr, key string) (string, error) {
	// Unlike CLUSTER SLOTS, a redirection needs no permission beyond those for locking.
	err := s.PTTL(ctx, key).Err()
	if other, moved := redis.IsMovedError(err); moved {
		return ResolveMember(other, addr), nil
	}
	return addr, err
}

// ChooseFailure returns the error to report after another server has failed with next,
// given the choice so far, or nil. It prefers the error of a server that replied, such
// as a wrong password.
func ChooseFailure(chosen, next error) error {
	if chosen == nil || errors.As(chosen, new(net.Error)) || errors.Is(chosen, io.EOF) {
		return next
	}
	return chosen
}
