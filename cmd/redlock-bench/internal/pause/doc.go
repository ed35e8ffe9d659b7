// Package pause measures how long quorumlock, with and without Config.BestEffort, redislock and
// redsync grant no lock when something happens to their servers, and whether a key gets two holders.
// It has only tests. This prints the figures in docs/performance.md, in a few minutes:
//
//	go test ./cmd/redlock-bench/internal/pause -run '^$' -bench Pause -benchtime 1x
//
// Each event gets new servers, which all libraries use at the same time. Each library has two
// clients. The first locks and releases a new key every 10 ms, and its pause is the longest time
// between two grants. The keys are new because a fault may, by chance, leave a lock in place until
// it expires, which would add to the pause. Before a fault, the first client also takes a lock and
// keeps it, and the second tries to take the same lock every 10 ms.
//
// quorumlock has its default settings and default go-redis clients. The other libraries, or peers,
// are tuned to recover as early as they can: they retry every 2 ms, and their go-redis clients
// never back off, and reload a Cluster's slot map about every 200 ms.
//
// On a Cluster, quorumlock uses FromShards, and a peer stores each lock on one master. The
// master that is killed has all the peers' keys and one of quorumlock's three slots. A
// peer's keys on the other masters would not be affected.
//
// Replicas are on the same machine and hardly lag, so the failovers rarely lose a lock.
// With a replica that lags, the peers and BestEffort can have two holders.
package pause
