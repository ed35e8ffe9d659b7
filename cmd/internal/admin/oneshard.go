package admin

import (
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/redlock"
)

// A Cluster of one shard (one master) accepts plain clients as well as cluster clients. Unless the
// prefix has a hash tag, redlock.Open gives the two kinds different key names. Clients that keep
// markers refuse the kind that comes second. The others get the warnings in this file.

// A clusterView holds the numbers of masters and servers that a node reports for its Cluster. They
// reveal a Cluster with one master, on which plain and cluster clients may not exclude each other.
type clusterView struct {
	shards, members int  // shards counts masters with slots, members all servers; 0 if unknown
	plain           bool // the node's URL names a single server, not a Cluster
}

// describeRisk returns a warning, to follow the node's name, if the Cluster may have one shard, where
// plain and cluster clients use different keys. It returns "" if all clients with prefix agree on them.
func (v clusterView) describeRisk(prefix cli.Prefix) string {
	var cluster string
	switch {
	case stored.HasHashTag(prefix.Text):
		return ""
	case v.shards == 1, v.members == 1:
		cluster = "a Cluster of one shard"
	case v.plain && v.members < 1:
		cluster = "a Cluster that may have one shard"
	default:
		return ""
	}
	return fmt.Sprintf("is on %s, where plain clients and cluster clients use different keys and do not exclude each other: "+
		"stop all clients, then put a hash tag in the prefix, as in %s, and omit shards=3 from URLs. "+
		"The tag renames the keys, so a client that kept running would share no locks with the others; see %s",
		cluster, prefix.TaggedExample(), renamingGuide)
}

const renamingGuide = "https://github.com/quorumlock/quorumlock/blob/main/docs/servers.md#one-slot"

// addOneShardWarnings adds a warning to r for each node that gets no marker, and whose Cluster may
// have only one master.
func (s clientSettings) addOneShardWarnings(r *redlock.Report) {
	var warnings []redlock.Finding
	for _, n := range r.Nodes {
		f := n.Facts
		if f == nil || !f.Cluster || s.keepsMarker(f) {
			continue
		}
		view := clusterView{shards: f.ClusterShards, members: f.ClusterNodes, plain: f.Discovery == ""}
		if text := view.describeRisk(s.prefix()); text != "" {
			warnings = append(warnings, redlock.Finding{Severity: redlock.Warning, Node: n.Node, Text: text})
		}
	}
	firstNote := slices.IndexFunc(r.Findings, func(f redlock.Finding) bool { return f.Severity == redlock.Note })
	if firstNote < 0 {
		firstNote = len(r.Findings)
	}
	r.Findings = slices.Insert(r.Findings, firstNote, warnings...)
}

// A clusterObserver is a node that can reveal the replies to CLUSTER INFO in its
// handshakes. Every node from redlock.ParseNodes is one.
type clusterObserver interface {
	OnClusterInfo(observe func(fields map[string]string))
}

// A ShardWatch detects a Cluster of one shard, where plain and cluster clients may not exclude each
// other. It observes a Locker's own handshakes, so it costs no connection or command. It is safe for
// concurrent use.
type ShardWatch struct {
	warning atomic.Pointer[string] // about the first such node; nil if there is none, and empty once taken
}

// Watch makes w warn if a node connects to a Cluster with one master, unless prefix
// has a hash tag. nodes must be unused, and come from [ParseNodes] for the URLs of set.
func (w *ShardWatch) Watch(nodes []redlock.Node, set cli.NodeSet, prefix cli.Prefix) {
	for i, listed := range cli.ListNodes(set.URLs) {
		nodes[i].(clusterObserver).OnClusterInfo(func(fields map[string]string) {
			view := clusterView{plain: !listed.Shard.IsShard()} // other Cluster URLs require a hash tag
			view.shards, _ = strconv.Atoi(fields["cluster_size"])
			view.members, _ = strconv.Atoi(fields["cluster_known_nodes"])
			if text := view.describeRisk(prefix); text != "" {
				w.warning.CompareAndSwap(nil, new(cli.RedactURL(listed.URL)+" "+text))
			}
		})
	}
}

// TakeWarning returns the warning that clients may not exclude each other on a Cluster with one master.
// It returns "" if no node has connected to one yet, or if an earlier call has returned the warning.
func (w *ShardWatch) TakeWarning() string {
	if w.warning.Load() == nil {
		return ""
	}
	return *w.warning.Swap(new(""))
}
