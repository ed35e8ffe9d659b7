package postgres

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency/pgstore"
	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/jobs"
)

const (
	wallets        = 3
	openingBalance = 1000
)

// A transfer reads and rewrites two balances, in the transaction that it gets from its context.
type transfer func(context.Context) error

// walletForms holds the ways in which a handler might lock a transfer. Only Hold is right.
var walletForms = map[string]func(ctx context.Context, l *redlock.Locker, keys []string, move transfer) error{
	"Hold": func(ctx context.Context, l *redlock.Locker, keys []string, move transfer) error {
		if _, err := pgstore.Hold(ctx, l.WithMaxWait(time.Second), keys...); err != nil {
			return err
		}
		return move(ctx)
	},
	"Do": func(ctx context.Context, l *redlock.Locker, _ []string, move transfer) error {
		return l.Do(ctx, "wallet", func(ctx context.Context, _ *redlock.Lease) error { return move(ctx) })
	},
	"DoWithOuterContext": func(ctx context.Context, l *redlock.Locker, _ []string, move transfer) error {
		return l.Do(ctx, "wallet", func(context.Context, *redlock.Lease) error { return move(ctx) })
	},
	"DoWithTimeout": func(ctx context.Context, l *redlock.Locker, _ []string, move transfer) error {
		ctx, cancel := context.WithTimeout(ctx, waitTimeout)
		defer cancel()
		return l.Do(ctx, "wallet", func(ctx context.Context, _ *redlock.Lease) error { return move(ctx) })
	},
	"DoWithoutCancel": func(ctx context.Context, l *redlock.Locker, _ []string, move transfer) error {
		return l.Do(context.WithoutCancel(ctx), "wallet", func(ctx context.Context, _ *redlock.Lease) error { return move(ctx) })
	},
	"DoAll": func(ctx context.Context, l *redlock.Locker, keys []string, move transfer) error {
		return l.DoAll(ctx, keys, func(ctx context.Context, _ redlock.Leases) error { return move(ctx) })
	},
	"Acquire": func(ctx context.Context, l *redlock.Locker, _ []string, move transfer) error {
		lease, err := l.Acquire(ctx, "wallet")
		if err != nil {
			return err
		}
		defer lease.Release(ctx)
		return move(ctx)
	},
	"AcquireIgnoringError": func(ctx context.Context, l *redlock.Locker, keys []string, move transfer) error {
		leases, _ := l.AcquireAll(ctx, keys)
		defer leases.Release(ctx)
		return move(ctx)
	},
	"Once": func(ctx context.Context, l *redlock.Locker, _ []string, move transfer) error {
		return jobs.Once(ctx, l, "payout", time.Second, func(ctx context.Context, _ *redlock.Lease) error { return move(ctx) })
	},
}

// walletHandler returns a handler for keys such as "Hold-7". It moves 7 units from account 7 to
// account 8, both modulo wallets, and locks them as walletForms["Hold"] does.
func (c instanceConfig) walletHandler(s *shop) (http.Handler, error) {
	locker, err := redlock.Dial(c.Masters.Addrs, c.Masters.config())
	if err != nil {
		return nil, err
	}
	g, _, err := txDriver{name: c.Driver}.connect(context.Background(), c.DSN, 5, pgstore.TxConfig{Table: c.Schema + ".idempotency_record"})
	if err != nil {
		return nil, err
	}
	add := func(ctx context.Context, account, amount int) error {
		var balance int
		if err := txQueryRow(ctx, "SELECT balance FROM "+s.schema+".account WHERE id = $1", account).Scan(&balance); err != nil {
			return err
		}
		return txExec(ctx, fmt.Sprintf("UPDATE %s.account SET balance = %d WHERE id = %d", s.schema, balance+amount, account))
	}
	h, err := guarded(g, func(w http.ResponseWriter, r *http.Request) {
		form, number, _ := strings.Cut(r.Header.Get("Idempotency-Key"), "-")
		n, _ := strconv.Atoi(number)
		from, to := n%wallets, (n+1)%wallets
		keys := []string{fmt.Sprint("account:", from), fmt.Sprint("account:", to)}
		err := walletForms[form](r.Context(), locker, keys, func(ctx context.Context) error {
			return injectBeforeCommit(r, errors.Join(add(ctx, from, -n), add(ctx, to, n)))
		})
		if err != nil {
			http.Error(w, "try again", http.StatusServiceUnavailable)
			return
		}
		w.WriteHeader(http.StatusCreated)
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if killAfterCommit.requested(r) {
			w = dyingWriter{w}
		}
		h.ServeHTTP(w, r)
	}), err
}

// openWallet creates the accounts, and returns the configuration of an instance that serves them.
func (s *shop) openWallet(t *testing.T, m *masters) instanceConfig {
	run(t, fmt.Sprintf("CREATE TABLE %s.account AS SELECT id, %d AS balance FROM generate_series(0, %d) id", s.schema, openingBalance, wallets-1))
	return instanceConfig{Driver: s.driver.name, DSN: s.dsn, Schema: s.schema, Masters: m, Wallet: true}
}

// wantTransfers checks that transfers 1 to n have each taken effect once, which also keeps the total.
func (s *shop) wantTransfers(t *testing.T, n int) {
	t.Helper()
	var changes [wallets]int
	for i := 1; i <= n; i++ {
		changes[i%wallets] -= i
		changes[(i+1)%wallets] += i
	}
	for id, change := range changes {
		if got := queryInt(t, s.db, fmt.Sprint("SELECT balance FROM account WHERE id = ", id)); got != int64(openingBalance+change) {
			t.Errorf("account %d has %d, want %d", id, got, openingBalance+change)
		}
	}
}

func TestWalletFailsFirstTransferUnderLockThatEndsEarly(t *testing.T) {
	s := newShop(t, directDrivers[0])
	config := s.openWallet(t, startMasters(t, time.Minute))
	for _, in := range []*instance{config.start(t), config.start(t)} {
		for form := range walletForms {
			if form == "Hold" {
				continue
			}
			status, body := in.post(form+"-1", noFault)
			if status != http.StatusInternalServerError || !strings.Contains(body, "pgstore.Hold") {
				t.Errorf("%s: got %d %s, want a 500 that names pgstore.Hold", form, status, body)
			}
		}
	}
	s.wantTransfers(t, 0)
}

func TestWalletWithHoldKeepsTotalUnderKills(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const transfers = 200
	faults := map[int64]fault{30: killBeforeCommit, 60: killAfterCommit, 120: killBeforeCommit, 150: killAfterCommit}
	forEachShop(t, directDrivers, func(t *testing.T, s *shop) {
		m := startMasters(t, 3*time.Second)
		config := s.openWallet(t, m)
		instances := [2]*instance{config.start(t), config.start(t)}
		var mu sync.Mutex // guards instances and deaths
		deaths := 0
		post := func(i int, key string, f fault) (status int, body string) {
			mu.Lock()
			in := instances[i]
			mu.Unlock()
			status, body = in.post(key, f)
			mu.Lock()
			defer mu.Unlock()
			if status == 0 && instances[i] == in {
				in.Kill()
				instances[i] = config.start(t)
				deaths++
			}
			return status, body
		}
		var next atomic.Int64
		concurrently(8, func() {
			for n := next.Add(1); n <= transfers && !t.Failed(); n = next.Add(1) {
				if n == transfers/2 {
					wantErr(t, "Kill", m.servers[0].Kill(), nil)
				}
				f, tries := faults[n], int(n)
				var status int
				var body string
				poll.BecomesTrue(func() bool {
					tries++
					status, body = post(tries%2, fmt.Sprint("Hold-", n), f)
					if status == 0 {
						f = noFault
					}
					return status == http.StatusCreated
				})
				if status != http.StatusCreated {
					t.Errorf("transfer %d: got %d %s", n, status, body)
				}
			}
		})
		s.wantTransfers(t, transfers)
		if deaths == 0 {
			t.Error("no instance was killed")
		}
	})
}
