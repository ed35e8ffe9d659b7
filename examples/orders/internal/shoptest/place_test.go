package shoptest

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"testing"

	"github.com/quorumlock/quorumlock/examples/orders/shop"
	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestLogTellsUncertainReleaseFromLostLock(t *testing.T) {
	type line struct {
		Lost    bool
		Release string
	}
	for name, test := range map[string]struct {
		fault func(redlocktest.Nodes)
		want  line
	}{
		"released":  {func(redlocktest.Nodes) {}, line{}},
		"lost":      {func(n redlocktest.Nodes) { n.Lose("stock:42") }, line{Lost: true}},
		"uncertain": {func(n redlocktest.Nodes) { n[0].Down() }, line{Release: "uncertain"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := redlocktest.NewNodes(1)
				c := beforePlace(testConfig(t), func(shop.Order) error {
					test.fault(nodes)
					return nil
				})
				c.Locks = nodes.Locker(t, redlock.Config{})
				var log bytes.Buffer
				c.Log = slog.New(slog.NewJSONHandler(&log, nil))
				wantResponse(t, postOrder(newShop(t, c), "req-001", oneItem), 201, "o1")
				var got line
				if err := json.Unmarshal(log.Bytes(), &got); err != nil || got != test.want {
					t.Errorf("logged %s, want %+v", &log, test.want)
				}
			})
		})
	}
}
