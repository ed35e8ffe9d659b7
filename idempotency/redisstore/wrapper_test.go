package redisstore_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/redisstore"
)

func autoPipeline(t *testing.T, client redis.UniversalClient) redis.UniversalClient {
	t.Helper()
	wrapper, err := client.AutoPipeline()
	must(t, err)
	t.Cleanup(func() { wrapper.Close() })
	return wrapper
}

func multiDB(t *testing.T, member redis.MultiDBClientConfig) redis.UniversalClient {
	t.Helper()
	wrapper, err := redis.NewMultiDBClient(t.Context(), &redis.MultiDBOptions{
		Clients: []redis.MultiDBClientConfig{member}, HealthCheckInterval: 2 * hang, HealthCheckTimeout: hang,
	})
	must(t, err)
	t.Cleanup(func() { wrapper.Close() })
	return wrapper
}

func TestWrappedClientShowsAllMastersOrFails(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	clusterClient, masters := spreadCluster(t)
	ringClient, shards := ring(t)
	single := dial(t, serve(t).Addr())
	clusterOptions := &redis.ClusterOptions{Addrs: []string{masters[0].Options().Addr}}
	for name, c := range map[string]struct {
		client  redis.UniversalClient
		servers []*redis.Client // nil if the client hides them
	}{
		"cluster":                  {clusterClient, masters},
		"embedded cluster":         {struct{ *redis.ClusterClient }{clusterClient}, masters},
		"cluster in an interface":  {struct{ redis.UniversalClient }{clusterClient}, nil},
		"cluster in AutoPipeliner": {autoPipeline(t, clusterClient), nil},
		"cluster in MultiDBClient": {multiDB(t, redis.MultiDBClientConfig{ClusterOptions: clusterOptions}), nil},
		"ring":                     {ringClient, shards},
		"embedded ring":            {struct{ *redis.Ring }{ringClient}, shards},
		"ring in an interface":     {struct{ redis.UniversalClient }{ringClient}, nil},
		"embedded server":          {struct{ *redis.Client }{single}, []*redis.Client{single}},
		"server in an interface":   {struct{ redis.UniversalClient }{single}, []*redis.Client{single}},
		"server in AutoPipeliner":  {autoPipeline(t, single), []*redis.Client{single}},
		"server in MultiDBClient":  {multiDB(t, redis.MultiDBClientConfig{Options: &redis.Options{Addr: single.Options().Addr}}), []*redis.Client{single}},
	} {
		t.Run(name, func(t *testing.T) {
			s := redisstore.New(c.client, redisstore.Config{KeyPrefix: name})
			const records = 20
			for n := range records {
				r := claimOf(n)
				_, err := s.Claim(t.Context(), r)
				must(t, err)
				must(t, s.MarkUnknown(t.Context(), idempotency.UnknownRequest{Key: r.Key, Owner: r.Owner, Retention: retention}))
			}
			listed := 0
			var listErr error
			for _, listErr = range s.List(t.Context(), idempotency.Filter{}) {
				listed++
			}
			report, sweepErr := guard(t, s, idempotency.Config{Reconciler: idempotency.RunAgain}).Sweep(t.Context(), records)
			checkErr := s.Check(t.Context())

			if c.servers == nil {
				for call, err := range map[string]error{"List": listErr, "Sweep": sweepErr, "Check": checkErr} {
					if !strings.Contains(fmt.Sprint(err), "a type that embeds it") {
						t.Errorf("%s: got %v, want an error that names the fix", call, err)
					}
				}
				return
			}
			if listErr != nil || listed != records {
				t.Errorf("List: got %d records and %v, want %d", listed, listErr, records)
			}
			if sweepErr != nil || report.Freed != records {
				t.Errorf("Sweep: got %+v and %v, want %d freed", report, sweepErr, records)
			}
			if n := strings.Count(fmt.Sprint(checkErr), "appendonly is off"); n != len(c.servers) {
				t.Errorf("Check: got %v, want a problem for each of %d servers", checkErr, len(c.servers))
			}
		})
	}
}
