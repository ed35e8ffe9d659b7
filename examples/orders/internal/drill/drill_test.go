package drill

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
	"github.com/quorumlock/quorumlock/internal/harness/pgproc"
)

// dsn identifies the server that all drills share. It is empty if PostgreSQL is
// not installed.
var dsn string

// TestMain also lets the test binary run as "orders instance".
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "instance" {
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		if err := Instance(ctx, os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(onServer(m))
}

func onServer(m *testing.M) int {
	if _, err := pgproc.Find(); err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		db, err := local.StartDatabase(ctx, "")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer db.Close()
		dsn = db.DSN
	}
	return m.Run()
}

func TestDrill(t *testing.T) {
	for _, d := range Drills() {
		t.Run(d.Name, func(t *testing.T) {
			pgproc.Require(t)
			t.Parallel()
			r := d.Run(t.Context(), dsn)
			for _, line := range r.Said {
				t.Log(line)
			}
			if r.Error != "" {
				t.Error(r.Error)
			}
		})
	}
}

// Each row takes seconds, so test only two: one in which retries must produce
// duplicates and one in which they must not. "orders drill layers" runs all rows.
func TestLayersDetectsDuplicateOrders(t *testing.T) {
	pgproc.Require(t)
	for _, c := range Layers(t.Context(), dsn, [][]string{{"key"}, {"key", "constraint"}}) {
		if c.Error != "" {
			t.Errorf("%s without %v: %s", c.Experiment, c.Without, c.Error)
		}
		if c.Tries != 1 { // no result in these rows depends on a race
			t.Errorf("%s without %v took %d tries, want 1", c.Experiment, c.Without, c.Tries)
		}
		if c.Experiment == "100 duplicates" && c.Harm != slices.Contains(c.Without, "constraint") {
			t.Errorf("without %v: %d orders", c.Without, c.Counted)
		}
	}
}

// A drill must fail if its fault was never injected.
func TestDrillFailsIfCrashPointIsNotReached(t *testing.T) {
	pgproc.Require(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := perform(ctx, dsn, crash(point{name: "nowhere"}))
	if err == nil {
		t.Error("drill passed with a nonexistent crash point, want an error")
	}
}

func TestMainRejectsInvalidArguments(t *testing.T) {
	t.Setenv("DATABASE_URL", "") // never use the developer's database
	for _, args := range [][]string{{"nothing"}, {"layers", "-without", "luck"}, {"-nonsense"}} {
		if err := Main(t.Context(), args, t.Output()); err == nil {
			t.Errorf("Main(%v) succeeded, want a usage error", args)
		} else if _, ours := err.(UsageError); !ours {
			t.Errorf("%v: %v", args, err)
		}
	}
}
