package redisstore_test

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
	"github.com/quorumlock/quorumlock/idempotency/storetest"
)

func TestStoreWorksWithDocumentedACL(t *testing.T) {
	page, err := os.ReadFile("../../docs/stores.md")
	must(t, err)
	documented := func(pattern string) string {
		match := regexp.MustCompile(pattern).FindSubmatch(page)
		if match == nil {
			t.Fatalf("stores.md has no match for %s", pattern)
		}
		return string(match[1])
	}
	rules := documented(`(?m)^ACL SETUSER idem (.*)`)
	for name, test := range map[string]struct {
		db       int
		cluster  bool
		readOnly bool
		extra    string
	}{
		"server":                {},
		"database":              {db: 1, extra: documented("other than 0, add `(.*?)`")},
		"cluster":               {cluster: true, extra: documented("On a Cluster, add\\s`(.*?)`")},
		"cluster with ReadOnly": {cluster: true, readOnly: true, extra: documented("On a Cluster, add\\s`(.*?)`")},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "server" {
				t.Skip("slow")
			}
			var servers []*redis.Client
			if test.cluster {
				_, servers = cluster(t, 2)
			} else {
				servers = append(servers, dial(t, serve(t).Addr()))
			}
			for _, s := range servers {
				must(t, s.ConfigSet(t.Context(), "appendfsync", "no").Err())
				must(t, s.ConfigSet(t.Context(), "appendonly", "yes").Err()) // Check requires it
				must(t, s.ACLSetUser(t.Context(), "idem", strings.Fields(rules+" "+test.extra)...).Err())
			}
			addr := servers[0].Options().Addr
			admin := redis.NewClient(&redis.Options{Addr: addr, DB: test.db, ReadTimeout: hang})
			defer admin.Close()

			client := redis.NewUniversalClient(&redis.UniversalOptions{
				Addrs: []string{addr}, DB: test.db, IsClusterMode: test.cluster, ReadOnly: test.readOnly,
				Username: "idem", Password: "password", ContextTimeoutEnabled: true, ReadTimeout: hang,
			})
			defer client.Close()
			if err := client.Del(t.Context(), "lock:a").Err(); !redis.HasErrorPrefix(err, "NOPERM") {
				t.Fatalf("deleting a key outside the prefix: got %v, want NOPERM", err)
			}
			store := redisstore.New(client, redisstore.Config{})
			must(t, store.Check(t.Context()))
			storetest.Run(t, storetest.Subject{Store: store, Elapse: elapse(admin), Forget: forget(admin)})
			if !test.cluster {
				return
			}
			_, _, err := guard(t, store, idempotency.Config{StoreTimeout: hang}).Do(t.Context(), idempotency.Request{Key: order, Fingerprint: "f"},
				func(ctx context.Context, _ *idempotency.Execution) (idempotency.Result, error) {
					move(ctx, t, servers[0], servers[1], "idem:"+order.String(), false)
					return idempotency.Result{}, nil
				})
			must(t, err)
			if r, err := store.Get(t.Context(), order); err != nil || r.State != idempotency.StateSuccess {
				t.Errorf("while the slot moves: got %+v, %v, want a completed record", r, err)
			}
		})
	}
}
