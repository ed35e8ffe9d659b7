package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/admin"
	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/lockaccess"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// Mark writes the marker keys with which the nodes vote at once. No lock may ever have been held under
// cfg.KeyPrefix. It returns the indexes of the nodes that it has skipped: those in down, and those
// on which it could not delete a marker. It leaves other failures to an audit or a locker.
//
// The caller must call DeleteMarkers. With Config.BestEffort, neither does anything.
func (c *Cluster) Mark(ctx context.Context, cfg redlock.Config, down []int) (skipped []int) {
	if cfg.BestEffort {
		return nil
	}
	all := cli.ListNodes(c.URLs)
	errs := cli.FanOut(len(all), func(i int) error {
		if slices.Contains(down, i) {
			return errSkipped
		}
		ctx, cancel := context.WithTimeout(ctx, ConnectTimeout)
		defer cancel()
		key := markerKeys(all[i], cfg.KeyPrefix)[0]
		d, err := c.NewMasterClient(ctx, all[i], key)
		if err != nil {
			return err
		}
		defer d.Close()
		return d.Del(ctx, key).Err()
	})
	for i, err := range errs {
		if err != nil {
			skipped = append(skipped, i)
		}
	}
	// Ignore an interrupt, because an abandoned write could arrive after the deletion.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cli.CloseTimeout)
	defer cancel()
	if nodes, err := c.LockNodes(skipped); err == nil {
		lockaccess.MarkFresh(ctx, nodes, cfg)
	}
	return skipped
}

// DeleteMarkers deletes the marker keys under cfg.KeyPrefix, which would otherwise stay for over a
// century, from all nodes whose index is not in skip. It does so even if ctx is canceled. All lockers
// with that prefix must be closed. It returns an error for each node that may still have a marker.
func (c *Cluster) DeleteMarkers(ctx context.Context, cfg redlock.Config, skip []int) []error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cli.CloseTimeout)
	defer cancel()
	all := cli.ListNodes(c.URLs)
	errs := cli.FanOut(len(all), func(i int) error {
		if cfg.BestEffort || slices.Contains(skip, i) {
			return nil
		}
		for _, key := range markerKeys(all[i], cfg.KeyPrefix) { // one by one, because their slots differ
			d, err := c.NewMasterClient(ctx, all[i], key)
			if err == nil {
				err = checkDeleted(ctx, d, d.Del(ctx, key).Err(), key)
				d.Close()
			}
			if err != nil {
				return fmt.Errorf("key %s may be left on %s; delete it by hand: %w", key, all[i], err)
			}
		}
		return nil
	})
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// markerKeys returns the name of n's marker key, followed by those that a locker claims if n is a
// Redis Cluster of one member.
func markerKeys(n cli.Node, prefix string) []string {
	keys := []string{prefix + n.Shard.Tag + stored.Marker}
	if !n.Shard.IsShard() && stored.CanPrecedeTag(prefix) {
		for _, shard := range stored.Shards {
			keys = append(keys, prefix+shard.Tag+stored.Marker)
		}
	}
	return keys
}

// LockNodes returns the nodes for package redlock. Those whose index is in skip fail to connect at
// once. They cannot be omitted, because a marker records the number of nodes.
func (c *Cluster) LockNodes(skip []int) ([]redlock.Node, error) {
	nodes, err := admin.ParseNodes(c.URLs, c.connector.Certificates)
	for i, n := range nodes {
		if slices.Contains(skip, i) {
			nodes[i] = skippedNode{n}
		}
	}
	return nodes, err
}

var errSkipped = errors.New("node is unavailable")

// A skippedNode stands in for a node that must not be contacted.
type skippedNode struct{ redlock.Node }

func (skippedNode) Connect(context.Context, time.Duration) (node.Conn, error) { return nil, errSkipped }
