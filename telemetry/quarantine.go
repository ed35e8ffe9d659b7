package telemetry

import (
	"context"
	"slices"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// quarantineCauses lists the values of the cause attribute. A cause from a newer
// version of package redlock is reported as other.
var quarantineCauses = []redlock.QuarantineCause{
	node.CauseRestart, node.CauseFailover, node.CauseDataLoss, node.CauseClockJump, node.CauseNewMarker, node.CauseNewVoter, other,
}

// nodeChanged creates the node's quarantine series at 0. New cannot, because it
// does not know the nodes.
func (t *Telemetry) nodeChanged(e redlock.NodeEvent) {
	for _, cause := range quarantineCauses {
		t.addQuarantines(0, e.Node, cause)
	}
}

func (t *Telemetry) quarantined(e redlock.QuarantineEvent) {
	if !slices.Contains(quarantineCauses, e.Cause) {
		e.Cause = other
	}
	t.addQuarantines(1, e.Node, e.Cause)
}

func (t *Telemetry) addQuarantines(n int64, name string, cause redlock.QuarantineCause) {
	t.quarantines.Add(context.Background(), n,
		metric.WithAttributes(serverAddress.String(name), attribute.String("quorumlock.quarantine.cause", string(cause))))
}
