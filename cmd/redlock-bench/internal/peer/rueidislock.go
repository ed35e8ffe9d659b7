package peer

import (
	"context"
	"fmt"
	"time"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
)

// rueidisTimeout is the value of rueidislock's TryNextAfter option, which limits the wait for a
// reply. The default of 20ms is too short on a busy machine: rueidislock releases a lock that is
// granted after the timeout, and the waiting caller can then hang without being notified. The
// library's documentation and author recommend raising the value.
const rueidisTimeout = time.Second

// rueidisTuned holds the options that differ from rueidislock's defaults.
var rueidisTuned = rueidislock.LockerOption{KeyMajority: 1, NoLoopTracking: true, TryNextAfter: rueidisTimeout}

var rueidisLibrary = Library{
	Name: "rueidislock", Title: "rueidislock, one node", Module: "github.com/redis/rueidis", Single: true,
	Setup: fmt.Sprintf("validity 5s. Three changed options: KeyMajority %d (default 2: a majority of three keys) and NoLoopTracking %t (default false), "+
		"as its README recommends for one server; TryNextAfter %v (default 20ms), for busy machines. Uses the rueidis client.",
		rueidisTuned.KeyMajority, rueidisTuned.NoLoopTracking, rueidisTuned.TryNextAfter),
	Does: []string{"a lock on a single node", "renewal", "loss notification from the node", "release notification for waiters"},
	DoesNot: []string{
		"tolerance of node failure", "fencing tokens", "fairness", "reporting of release errors",
	},
	Commands: []string{"client|tracking", "pexpireat"},
	open:     func(s Site) (Locker, error) { return openRueidis(s, rueidisTuned) },
}

var rueidisDefaultLibrary = Library{
	Name: "rueidislock-default", Title: "rueidislock, defaults", Module: rueidisLibrary.Module, Single: true,
	Setup: "defaults: validity 5s, a majority of three keys. All three are on one node, because only Redis Cluster can spread them.",
	Does:  rueidisLibrary.Does, DoesNot: rueidisLibrary.DoesNot, Commands: rueidisLibrary.Commands,
	open: func(s Site) (Locker, error) { return openRueidis(s, rueidislock.LockerOption{}) },
}

// rueidisLocker adapts a rueidislock client to [Locker].
type rueidisLocker struct{ rueidislock.Locker }

// openRueidis returns a Locker that uses rueidislock, with the options o, on the first node of s.
func openRueidis(s Site, o rueidislock.LockerOption) (Locker, error) {
	client, err := rueidis.ParseURL(s.URLs[0])
	if err == nil {
		err = s.Certificates.Apply(client.TLSConfig)
	}
	if err != nil {
		return nil, err
	}
	o.ClientOption, o.KeyPrefix, o.KeyValidity = client, s.Prefix, s.TTL
	l, err := rueidislock.NewLocker(o)
	if err != nil {
		return nil, err
	}
	return rueidisLocker{l}, nil
}

func (l rueidisLocker) Acquire(ctx context.Context, key string) (Lease, error) {
	_, release, err := l.WithContext(ctx, key)
	if err != nil {
		return nil, err
	}
	return rueidisRelease(release), nil
}

func (l rueidisLocker) Close(context.Context) error {
	l.Locker.Close()
	return nil
}

// rueidisRelease adapts rueidislock's cancel function to [Lease]. The function
// waits for the node's reply but does not report errors.
type rueidisRelease context.CancelFunc

func (r rueidisRelease) Release(context.Context) error {
	r()
	return nil
}
