package peer

import (
	"context"
	"time"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
)

// rueidisTimeout is the value of rueidislock's TryNextAfter option, which
// limits the wait for a reply. The default of 20ms is too short on a busy
// machine: rueidislock releases a lock that is granted after the timeout, and
// the waiting caller can then hang without being notified. The library's
// documentation and author recommend raising the value.
const rueidisTimeout = time.Second

var rueidisLock = Lock{
	Name: "rueidislock", Title: "rueidislock, one node", Module: "github.com/redis/rueidis", Single: true,
	Setup: "defaults: validity 5 s. KeyMajority 1 and NoLoopTracking, as its README recommends for one server; TryNextAfter 1 s instead of 20 ms, for busy machines. Uses the rueidis client.",
	Does:  []string{"a lock on a single node", "renewal", "loss notification from the node", "release notification for waiters"},
	DoesNot: []string{
		"tolerance of node failure", "fencing tokens", "fairness", "reporting of release errors",
	},
	open: openRueidis,
}

type rueidisLocker struct{ rueidislock.Locker }

func openRueidis(s Site) (Locker, error) {
	opts, err := rueidis.ParseURL(s.URLs[0])
	if err != nil {
		return nil, err
	}
	l, err := rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption: opts, KeyPrefix: s.Prefix, KeyValidity: s.TTL, KeyMajority: 1, NoLoopTracking: true, TryNextAfter: rueidisTimeout,
	})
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
