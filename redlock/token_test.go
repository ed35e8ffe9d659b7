package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/nodetest"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestOthersSeeWhoHoldsALock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		orders := nodes.Locker(t, redlock.Config{Name: "orders 7f9c4, Köln", Fenced: true})
		nobody := nodes.Locker(t, redlock.Config{})
		lease, err := orders.TryAcquire(t.Context(), "stock:42")
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // the third node has it too
		if own := string(lease.Token()); len(own) < 40 || !strings.HasSuffix(own[36:], " orders 7f9c4, Köln") {
			t.Errorf("the token is %q", own)
		}
		_, err = nobody.TryAcquire(t.Context(), "stock:42")
		var why *redlock.AttemptError
		if !errors.Is(err, redlock.ErrHeld) || !errors.As(err, &why) || err.Error() != `redlock: acquire "stock:42": held by orders 7f9c4, Köln` {
			t.Fatalf("another is told %v", err)
		}
		for _, v := range why.Votes {
			if v.Vote != quorum.Denied { // it was not waited for
				continue
			}
			if v.HolderName != "orders 7f9c4, Köln" || v.Holder != lease.Token().Digest() || v.Foreign {
				t.Errorf("a vote is %+v", v)
			}
		}
		time.Sleep(7900 * time.Millisecond)
		seen, err := nobody.Inspect(t.Context(), "stock:42")
		if err != nil {
			t.Fatal(err)
		}
		want := fmt.Sprintf("held by orders 7f9c4, Köln (%s), expires in 2.1s", lease.Token().Digest())
		if seen.String() != want || !strings.HasSuffix(seen.Votes[0].String(), want) || seen.NoLock != nil {
			t.Errorf("an inspection says %v, and its votes %v", seen, seen.Votes)
		}
		if err := errors.Join(lease.Extend(t.Context(), 20*time.Second), lease.Release(t.Context())); err != nil {
			t.Error(err)
		}

		if lease, err = nobody.TryAcquire(t.Context(), "stock:42"); err != nil || len(lease.Token()) != 36 {
			t.Fatalf("without a name the token has %d characters: %v", len(lease.Token()), err)
		}
		if _, err := orders.TryAcquire(t.Context(), "stock:42"); err.Error() != `redlock: acquire "stock:42": held by another client` {
			t.Errorf("who is held up by nobody in particular is told %v", err)
		}
	})
}

func TestNamesThatCannotBeShownAreRefused(t *testing.T) {
	for _, name := range []string{"a\nb", "a\x00", "\xff", " a", "a ", " ", strings.Repeat("a", 129)} {
		_, err := redlock.New([]redlock.Node{nodetest.New("n1")}, redlock.Config{Name: name})
		if !errors.Is(err, redlock.ErrInvalid) || !strings.Contains(err.Error(), "Config.Name") {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// Whoever meets a lock that is held sees which process has it.
func ExampleConfig_name() {
	host, err := os.Hostname()
	if err != nil {
		log.Fatal(err)
	}
	locker, err := redlock.Dial(urls, redlock.Config{Name: host})
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close(context.Background())
	seen, err := locker.Inspect(context.Background(), "stock:42")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(seen) // held by orders-7f9c4 (1c9d5b02), expires in 2.1s
}
