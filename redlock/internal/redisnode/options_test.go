package redisnode

import (
	"context"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/respfake"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// restricted allows only bob, who has no password, and carol to acquire locks.
var restricted = respfake.Options{Users: map[string]respfake.User{
	"default": {Deny: []string{"set"}},
	"bob":     {},
	"carol":   {Password: secret},
}}

// redisOptionCases holds test cases for the redis.Options fields that a node
// uses. In each, wanted must report true if and only if the option is set.
var redisOptionCases = map[string]struct {
	server respfake.Options
	set    func(o *redis.Options)
	wanted func(s *respfake.Server, c node.Conn, network, addr string) bool
}{
	"Network": {set: func(o *redis.Options) { o.Network = "tcp4" }, wanted: func(_ *respfake.Server, _ node.Conn, network, _ string) bool { return network == "tcp4" }},
	"Addr":    {set: func(o *redis.Options) { o.Addr = "127.0.0.1:7777" }, wanted: func(_ *respfake.Server, _ node.Conn, _, addr string) bool { return addr == "127.0.0.1:7777" }},

	"Username": {restricted, func(o *redis.Options) { o.Username, o.Password = "carol", secret }, maySet},
	"AuthEmptyPassword": {restricted, func(o *redis.Options) {
		o.Username = "bob"
		enableRedisOption("AuthEmptyPassword")(o)
	}, maySet},
	"Password": {restricted, func(o *redis.Options) { o.Username, o.Password = "carol", secret }, maySet},
	"CredentialsProvider": {restricted, func(o *redis.Options) {
		o.CredentialsProvider = func() (string, string) { return "carol", secret }
	}, maySet},
	"CredentialsProviderContext": {restricted, func(o *redis.Options) {
		o.CredentialsProviderContext = func(context.Context) (string, string, error) { return "carol", secret, nil }
	}, maySet},
	"StreamingCredentialsProvider": {restricted, func(o *redis.Options) {
		o.StreamingCredentialsProvider = &batchtest.Issuer{Current: auth.NewBasicCredentials("carol", secret)}
	}, maySet},

	"DB": {set: func(o *redis.Options) { o.DB = 3 }, wanted: func(s *respfake.Server, c node.Conn, _, _ string) (there bool) {
		c.Send(context.Background(), batchtest.Of(batchtest.Acquire("k", "t", batchtest.Limit)))
		s.Do(3, func(tx *respfake.Tx) { there = len(tx.Keys()) == 1 })
		return there
	}},
	"ClientName": {set: func(o *redis.Options) { o.ClientName = "me" }, wanted: sent("client|setname", "me")},
	"Protocol":   {set: func(o *redis.Options) { o.Protocol = 3 }, wanted: sent("hello", "3")},
	"OnConnect": {set: func(o *redis.Options) {
		o.OnConnect = func(ctx context.Context, c *redis.Conn) error { return c.Ping(ctx).Err() }
	}, wanted: sent("ping", "")},
	"IdentitySuffix":   {set: func(o *redis.Options) { o.IdentitySuffix = "mine" }, wanted: sent("client|setinfo", "(mine,")},
	"DisableIdentity":  {set: enableRedisOption("DisableIdentity"), wanted: notSent("client|setinfo")},
	"DisableIndentity": {set: enableRedisOption("DisableIndentity"), wanted: notSent("client|setinfo")},
}

// optionsTestedElsewhere maps options that have their own tests to those tests.
var optionsTestedElsewhere = map[string]func(t *testing.T){
	"Dialer":      TestOnConnectRunsBeforeLockCommands, // every test with an in-memory server uses Dialer
	"DialTimeout": TestConnectHonorsDialTimeout,
	"TLSConfig":   TestPausedTLSNodeGetsNoTLSHint, // connects with TLS before the pause
}

// enableRedisOption returns a function that enables a boolean option. It uses
// reflection because the option may be missing or deprecated in some go-redis
// versions.
func enableRedisOption(name string) func(o *redis.Options) {
	return func(o *redis.Options) {
		if f := reflect.ValueOf(o).Elem().FieldByName(name); f.IsValid() {
			f.SetBool(true)
		}
	}
}

func maySet(_ *respfake.Server, c node.Conn, _, _ string) bool {
	batch := batchtest.Of(batchtest.Acquire("k", "t", batchtest.Limit))
	c.Send(context.Background(), batch)
	return batchtest.FormatReplies(batch) == "granted"
}

func sent(command, text string) func(*respfake.Server, node.Conn, string, string) bool {
	return func(s *respfake.Server, _ node.Conn, _, _ string) bool {
		return slices.ContainsFunc(s.Log(command), func(e respfake.Entry) bool { return strings.Contains(strings.Join(e.Args, " "), text) })
	}
}

func notSent(command string) func(*respfake.Server, node.Conn, string, string) bool {
	return func(s *respfake.Server, _ node.Conn, _, _ string) bool { return len(s.Log(command)) == 0 }
}

// Each new field of redis.Options must be listed in CopiedOptions, and tested
// if nodes use it.
func TestEveryGoRedisOptionIsClassified(t *testing.T) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[redis.Options]()) {
		takes, known := CopiedOptions[f.Name]
		_, tried := redisOptionCases[f.Name]
		switch {
		case !f.IsExported():
		case !known:
			t.Errorf("redis.Options.%s is unknown: decide whether nodes use it and add it to Taken", f.Name)
		case takes && !tried && optionsTestedElsewhere[f.Name] == nil:
			t.Errorf("redis.Options.%s is used by nodes but has no test", f.Name)
		}
	}
}

func TestConnectionOptionsTakeEffect(t *testing.T) {
	for name, trial := range redisOptionCases {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				for _, with := range []bool{true, false} {
					s := newRespServer(t, trial.server)
					o := batchtest.FakeOptions(s, 0)
					trial.set(o)
					var network, addr string
					o.Dialer = func(ctx context.Context, n, a string) (net.Conn, error) {
						network, addr = n, a
						return s.Dialer()(ctx, n, a)
					}
					field := reflect.ValueOf(o).Elem().FieldByName(name)
					if !field.IsValid() {
						t.Skip("this version of go-redis does not have the option")
					}
					if !with {
						field.SetZero()
					}
					c, err := New(o).Connect(t.Context(), batchtest.Limit)
					if err != nil && with {
						t.Fatal(err)
					}
					if got := err == nil && trial.wanted(s, c, network, addr); got != with {
						t.Errorf("option set: %v, but in effect: %v", with, got)
					}
					if err == nil {
						c.Close()
					}
				}
			})
		})
	}
}
