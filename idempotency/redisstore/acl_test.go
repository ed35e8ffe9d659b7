package redisstore_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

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
		db      int
		cluster bool
		extra   string
	}{
		"server":   {},
		"database": {db: 1, extra: documented("other than 0, add `(.*?)`")},
		"cluster":  {cluster: true, extra: documented("On a Cluster, add `(.*?)`")},
	} {
		t.Run(name, func(t *testing.T) {
			var addr string
			if test.cluster {
				addr = member(t).Options().Addrs[0]
			} else {
				addr = serve(t).Addr()
			}
			admin := redis.NewClient(&redis.Options{Addr: addr, DB: test.db, ReadTimeout: hang})
			defer admin.Close()
			must(t, admin.ConfigSet(t.Context(), "appendfsync", "no").Err())
			must(t, admin.ConfigSet(t.Context(), "appendonly", "yes").Err()) // Check requires it
			must(t, admin.ACLSetUser(t.Context(), "idem", strings.Fields(rules+" "+test.extra)...).Err())

			client := redis.NewUniversalClient(&redis.UniversalOptions{
				Addrs: []string{addr}, DB: test.db, IsClusterMode: test.cluster,
				Username: "idem", Password: "password", ContextTimeoutEnabled: true, ReadTimeout: hang,
			})
			defer client.Close()
			if err := client.Del(t.Context(), "lock:a").Err(); !redis.HasErrorPrefix(err, "NOPERM") {
				t.Fatalf("deleting a key outside the prefix: got %v, want NOPERM", err)
			}
			store := redisstore.New(client, redisstore.Config{})
			must(t, store.Check(t.Context()))
			storetest.Run(t, storetest.Subject{Store: store, Elapse: elapse(admin), Forget: forget(admin)})
		})
	}
}
