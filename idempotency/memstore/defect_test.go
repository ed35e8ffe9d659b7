package memstore

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/storetest"
)

// broken is a store with hooks that inject defects. A nil hook leaves the
// behavior correct.
type broken struct {
	*Store
	claim    func(*broken, context.Context, *idempotency.ClaimRequest) context.Context
	claimed  func(*idempotency.Claim)
	renew    func() bool // reports whether to apply the renewal
	complete func(*broken, context.Context, *idempotency.CompleteRequest) error
	unknown  func(*idempotency.UnknownRequest)
	abandon  func(*idempotency.AbandonRequest)
	resolve  func(*idempotency.Resolution)
}

func (b *broken) Claim(ctx context.Context, r idempotency.ClaimRequest) (idempotency.Claim, error) {
	if b.claim != nil {
		ctx = b.claim(b, ctx, &r)
	}
	c, err := b.Store.Claim(ctx, r)
	if b.claimed != nil {
		b.claimed(&c)
	}
	return c, err
}

func (b *broken) Renew(ctx context.Context, r idempotency.RenewRequest) error {
	if b.renew != nil && !b.renew() {
		return nil
	}
	return b.Store.Renew(ctx, r)
}

func (b *broken) Complete(ctx context.Context, r idempotency.CompleteRequest) (idempotency.Completion, error) {
	if b.complete != nil {
		if err := b.complete(b, ctx, &r); err != nil {
			return 0, err
		}
	}
	return b.Store.Complete(ctx, r)
}

func (b *broken) MarkUnknown(ctx context.Context, r idempotency.UnknownRequest) error {
	if b.unknown != nil {
		b.unknown(&r)
	}
	return b.Store.MarkUnknown(ctx, r)
}

func (b *broken) Abandon(ctx context.Context, r idempotency.AbandonRequest) error {
	if b.abandon != nil {
		b.abandon(&r)
	}
	return b.Store.Abandon(ctx, r)
}

func (b *broken) Resolve(ctx context.Context, r idempotency.Resolution) error {
	if b.resolve != nil {
		b.resolve(&r)
	}
	return b.Store.Resolve(ctx, r)
}

// defects lists common store bugs and the subtests that must detect each.
var defects = map[string]struct {
	store broken
	found []string
}{
	"nothing": {},
	"different fingerprint takes over an expired lease": {
		broken{claim: func(b *broken, ctx context.Context, r *idempotency.ClaimRequest) context.Context {
			if there, err := b.Get(ctx, r.Key); err == nil {
				r.Alternates = append(r.Alternates, there.Fingerprint)
			}
			return ctx
		}},
		[]string{"MismatchInEveryState", "MismatchAfterLeaseExpiry", "ClaimOutcomes"},
	},
	"repeated claim does not recognize its owner": {
		broken{claim: func(_ *broken, ctx context.Context, r *idempotency.ClaimRequest) context.Context {
			r.Owner = idempotency.NewToken()
			return ctx
		}},
		[]string{"RepeatedCalls"},
	},
	"zero lease is treated as expired": {
		broken{claim: func(_ *broken, ctx context.Context, r *idempotency.ClaimRequest) context.Context {
			r.Lease = max(r.Lease, time.Millisecond)
			return ctx
		}},
		[]string{"InvalidClaims"},
	},
	"contexts are ignored": {
		broken{claim: func(_ *broken, ctx context.Context, _ *idempotency.ClaimRequest) context.Context {
			return context.WithoutCancel(ctx)
		}},
		[]string{"CanceledContext"},
	},
	"a takeover looks like a first claim": {
		broken{claimed: func(c *idempotency.Claim) {
			if c.Outcome == idempotency.Takeover {
				c.Outcome = idempotency.Created
			}
		}},
		[]string{"ConcurrentTakeover", "RepeatedCalls"},
	},
	"renewals do nothing": {
		broken{renew: func() bool { return false }},
		[]string{"Renew", "RetentionFromCompletion"},
	},
	"lost record is not restored": {
		broken{complete: func(b *broken, ctx context.Context, r *idempotency.CompleteRequest) error {
			if _, err := b.Get(ctx, r.Key); errors.Is(err, idempotency.ErrNotFound) {
				return idempotency.ErrLeaseLost
			}
			return nil
		}},
		[]string{"CompleteRestoresLostRecord"},
	},
	"binary responses are corrupted": {
		broken{complete: func(_ *broken, _ context.Context, r *idempotency.CompleteRequest) error {
			r.Response = bytes.ToValidUTF8(r.Response, []byte("?"))
			return nil
		}},
		[]string{"BinaryResponses"},
	},
	"retention does not count from completion": {
		broken{complete: func(_ *broken, _ context.Context, r *idempotency.CompleteRequest) error {
			r.Retention = time.Second
			return nil
		}},
		[]string{"RetentionFromCompletion"},
	},
	"MarkUnknown ignores Pause": {
		broken{unknown: func(r *idempotency.UnknownRequest) { r.Pause = 0 }},
		[]string{"MarkUnknown"},
	},
	"abandoning a takeover frees it": {
		broken{abandon: func(r *idempotency.AbandonRequest) { r.Reconciled = true }},
		[]string{"AbandonAfterTakeover", "RandomCallsMatchModel"},
	},
	"Resolve always frees the key": {
		broken{resolve: func(r *idempotency.Resolution) { r.Happened = false }},
		[]string{"Resolve", "RandomCallsMatchModel"},
	},
}

const named = "STORETEST_DEFECT"

// TestStoreWithADefect is run in a subprocess by TestDefectsAreFound. When run
// directly, it tests a correct store.
func TestStoreWithADefect(t *testing.T) {
	name := os.Getenv(named)
	if name == "" {
		name = "nothing"
	}
	defect := defects[name].store
	defect.Store = New(nil)
	storetest.Run(t, subject(&defect, defect.Store))
}

// The storetest suite must detect each defect. This test is in package memstore
// because it needs to adjust the times of individual records.
func TestDefectsAreFound(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for name, defect := range defects {
		cmd := exec.CommandContext(t.Context(), program, "-test.run=^TestStoreWithADefect$")
		cmd.Env = append(os.Environ(), named+"="+name)
		out, err := cmd.CombinedOutput()
		if (err != nil) != (len(defect.found) > 0) {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
		for _, test := range defect.found {
			if !strings.Contains(string(out), "--- FAIL: TestStoreWithADefect/"+test+" ") {
				t.Errorf("%s: %s did not detect the defect:\n%s", name, test, out)
			}
		}
	}
}
