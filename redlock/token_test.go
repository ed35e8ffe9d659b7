package redlock_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/bubble"
	"github.com/quorumlock/quorumlock/internal/harness/nodetest"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlocktest"
)

func TestHolderNameIsVisibleToOtherClients(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := redlocktest.NewNodes(3)
		orders := nodes.Locker(t, redlock.Config{Name: "orders 7f9c4, Köln", Fenced: true})
		unnamed := nodes.Locker(t, redlock.Config{})
		lease, err := orders.TryAcquire(t.Context(), "stock:42")
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // let the acquire reach the third node
		if own := string(lease.Token()); len(own) < 40 || !strings.HasSuffix(own[36:], " orders 7f9c4, Köln") {
			t.Errorf("got token %q, want a UUID followed by Config.Name", own)
		}
		_, err = unnamed.TryAcquire(t.Context(), "stock:42")
		var why *redlock.AttemptError
		if !errors.Is(err, redlock.ErrHeld) || !errors.As(err, &why) || err.Error() != `redlock: acquire "stock:42": held by orders 7f9c4, Köln` {
			t.Fatalf("got %v, want ErrHeld naming the holder", err)
		}
		for _, v := range why.Votes {
			if v.Vote != quorum.Denied { // the round ended before this node replied
				continue
			}
			if v.HolderName != "orders 7f9c4, Köln" || v.Holder != lease.Token().Digest() || v.Foreign {
				t.Errorf("got vote %+v, want the holder's name and digest", v)
			}
		}
		time.Sleep(7900 * time.Millisecond)
		seen, err := unnamed.Inspect(t.Context(), "stock:42")
		if err != nil {
			t.Fatal(err)
		}
		want := fmt.Sprintf("held by orders 7f9c4, Köln (%s), expires in 2.1s", lease.Token().Digest())
		if seen.String() != want || !strings.HasSuffix(seen.Votes[0].String(), want) || seen.NoLock != nil {
			t.Errorf("got inspection %v with votes %v, want %q", seen, seen.Votes, want)
		}
		if err := errors.Join(lease.Extend(t.Context(), 20*time.Second), lease.Release(t.Context())); err != nil {
			t.Error(err)
		}

		if lease, err = unnamed.TryAcquire(t.Context(), "stock:42"); err != nil || len(lease.Token()) != 36 {
			t.Fatalf("without Config.Name: got token length %d and error %v, want 36 and nil", len(lease.Token()), err)
		}
		if _, err := orders.TryAcquire(t.Context(), "stock:42"); err.Error() != `redlock: acquire "stock:42": held by another client` {
			t.Errorf("got %v, want ErrHeld without a holder name", err)
		}
	})
}

func TestNewRejectsInvalidHolderName(t *testing.T) {
	for _, name := range []string{"a\nb", "a\x00", "\xff", " a", "a ", " ", strings.Repeat("a", 129)} {
		_, err := redlock.New([]redlock.Node{nodetest.New("n1")}, redlock.Config{Name: name})
		if !errors.Is(err, redlock.ErrInvalid) || !strings.Contains(err.Error(), "Config.Name") {
			t.Errorf("%q: got %v, want ErrInvalid mentioning Config.Name", name, err)
		}
	}
}
