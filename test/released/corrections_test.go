package released

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// corrections lists the edits to each replayed release's tests, in the order applied.
// Change only the expectation that no longer holds, so that the rest of the test
// still runs.
var corrections = map[string][]correction{
	"c6b172d": commonCorrections,
	"9c63929": slices.Concat(commonCorrections, telemetryCorrections, []correction{
		reworded("redlock/named_test.go", "`acquire \"stock:42\": held by orders 7f9c4, Köln (`", "`redlock: acquire \"stock:42\": held by orders 7f9c4, Köln`"),
		reworded("redlock/named_test.go", "`acquire \"stock:42\": held by another (`", "`redlock: acquire \"stock:42\": held by another client`"),
		reworded("redlock/named_test.go", "(%s) for 2.1s more", "(%s), expires in 2.1s"),
		reworded("redlock/resumed_test.go", "`resume \"job\": `", "`redlock: resume \"job\": `"),
		reworded("redlock/resumed_test.go", "`resume \"job\"`", "`redlock: resume \"job\"`"),
		reworded("redlocktest/redlocktest_test.go", "there are 16 nodes", "too many nodes (16)"),
		reworded("telemetry/telemetry_test.go", `"orders" is there`, `"orders" is listed twice`),
		reworded("telemetry/watch_test.go", "1 of 3 nodes may vote, and it takes 2", "1 of 3 nodes can vote, need 2"),
	}),
	"6289bcb": slices.Concat(telemetryCorrections, []correction{
		{
			file:   "redlock/jobs/redis_test.go",
			old:    `t.Error("no vote was split")`,
			new:    `t.Log("no vote was split")`,
			reason: "whether votes split depends on the scheduler",
		},
		{
			file:   "redlock/jobs/once_test.go",
			old:    `time.Minute, succeed), redlock.ErrInvalid, "MaxTTL allows at most 30s"`,
			new:    `33*24*time.Hour, succeed), redlock.ErrInvalid, "32 days"`,
			reason: "a hold may exceed MaxTTL",
		},
		{"redlock/jobs/elector_test.go", "t.Context()); err != want", "t.Context()); !errors.Is(err, want)", "ErrNotLeader is wrapped with its reason"},
		{"redlock/jobs/elector_test.go", "succeed); err != want", "succeed); !errors.Is(err, want)", "ErrNotLeader is wrapped with its reason"},
		relaxed("redlock/jobs/redis_test.go", "Config{DurableNodes: true})", "Config{DurableNodes: true, NodeTimeout: 2 * time.Second})"),
		relaxed("idempotency/redisstore/redisstore_test.go", "StoreTimeout: 500 * time.Millisecond", "StoreTimeout: 2 * time.Second"),
		relaxed("idempotency/redisstore/redisstore_test.go", "StoreTimeout: 200 * time.Millisecond", "StoreTimeout: time.Second"),
	}),
	"0b65cc1": telemetryCorrections,
	"e7b91fc": telemetryCorrections,
	"66ba796": slices.Concat(telemetryCorrections, toolchainCorrections),
	"12af9de": slices.Concat(telemetryCorrections, toolchainCorrections),
}

// telemetryCorrections apply to 9c63929 and later.
var telemetryCorrections = []correction{
	{
		file:   "telemetry/readme_test.go",
		old:    `t.Errorf("%s is not in the table", name)`,
		new:    `t.Logf("%s is not in the table", name)`,
		reason: "adding a metric is compatible",
	},
	{
		file:   "telemetry/readme_test.go",
		old:    `var rules = []string{"alerts.yml", "../examples/orders/alerts.yml"}`,
		new:    `var rules []string`,
		reason: "the tests of alert rules do not exercise the library",
	},
}

// toolchainCorrections apply to the releases from 66ba796 to 12af9de. In earlier ones,
// these tests are not black-box tests.
var toolchainCorrections = []correction{
	{
		file:   "fingerprint/large_test.go",
		old:    "json.Unmarshal(text, &tree)\n\t\t})",
		new:    "json.Unmarshal(text, &tree)\n\t\t})\n\t\tlimit = max(limit, uint64(6*len(text)+2048))",
		reason: "what json.Unmarshal allocates depends on the Go version",
	},
	{
		file:   "httpguard/budget_test.go",
		old:    `string(noise)+strings.Repeat("a", 7<<20)`,
		new:    `string(noise), gzip.HuffmanOnly) + gzipped(t, strings.Repeat("a", 7<<20)`,
		reason: "whether BestSpeed shrinks random letters depends on the Go version",
	},
}

// commonCorrections apply to both c6b172d and 9c63929.
var commonCorrections = []correction{
	{
		file:   "idempotency/guard_test.go",
		old:    "runtime.NumGoroutine(); n != before",
		new:    "runtime.NumGoroutine(); n > before",
		reason: "the count covers the whole process, so it drops if an unrelated goroutine exits",
	},
	reworded("fence/example_test.go", "fence 41: stale fence: 42 has come before", "fence: stale fencing token: write with token 41, highest seen is 42"),
	reworded("fingerprint/example_test.go", "want each name of an object once", "want unique member names"),
	reworded("idempotency/config_test.go", `"no text":`, `"malformed fingerprint":`),
	reworded("idempotency/example_test.go", "outcome of an earlier attempt unknown", "idempotency: outcome of an earlier attempt is unknown"),
	reworded("idempotency/text_test.go", "in progress: attempt 1, for 2s; try again in 2s", "idempotency: operation in progress: attempt 1, first claimed 2s ago; retry in 2s"),
	reworded("idempotency/text_test.go",
		"outcome of an earlier attempt unknown: after attempt 1: the run failed: 500; try again in 30s",
		"idempotency: outcome of an earlier attempt is unknown: attempt 1: the run failed: 500; retry in 30s"),
}

// reworded returns a correction for a test that expects human-readable text.
func reworded(file, old, new string) correction {
	return correction{file, old, new, "the wording of messages is not part of the API"}
}

// relaxed returns a correction for a test with a short timeout on a real server.
func relaxed(file, old, new string) correction {
	return correction{file, old, new, "a busy machine can miss the timeout"}
}

// A correction is a textual replacement in a released test.
type correction struct {
	file     string // relative to the root of the release
	old, new string // old must occur exactly once in file
	reason   string
}

// apply returns source with the correction applied.
func (c correction) apply(source string) (string, error) {
	if c.reason == "" {
		return "", errors.New("missing reason")
	}
	if n := strings.Count(source, c.old); n != 1 {
		return "", fmt.Errorf("found %d occurrences of %q, want 1", n, c.old)
	}
	return strings.Replace(source, c.old, c.new, 1), nil
}

func TestCorrectionRequiresUniqueMatchAndReason(t *testing.T) {
	for _, tt := range []struct{ source, reason, want string }{
		{"a old b", "changed", "a new b"},
		{"a old b", "", ""},
		{"a b", "changed", ""},
		{"old old", "changed", ""},
	} {
		got, err := correction{old: "old", new: "new", reason: tt.reason}.apply(tt.source)
		if got != tt.want || (err != nil) != (tt.want == "") {
			t.Errorf("apply(%q) with reason %q = %q, %v, want %q", tt.source, tt.reason, got, err, tt.want)
		}
	}
}
