package nodes

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// Processes is a [Backend] that runs servers as local child processes.
type Processes struct {
	Clocks bool // give each server an adjustable wall clock
}

// Start implements [Backend].
func (p Processes) Start(ctx context.Context, durable bool) (Server, error) {
	s, err := redisproc.Start(ctx, redisproc.Options{Args: arguments(durable), SkewedClock: p.Clocks})
	if err != nil {
		return nil, err
	}
	return process{s}, nil
}

type process struct{ *redisproc.Server }

func (p process) Peer() string                     { return p.Addr() }
func (p process) Kill(context.Context) error       { return p.Server.Kill() }
func (p process) Pause(context.Context) error      { return p.Server.Stop() }
func (p process) Resume(context.Context) error     { return p.Server.Cont() }
func (p process) Disconnect(context.Context) error { return errors.ErrUnsupported }
func (p process) Connect(context.Context) error    { return errors.ErrUnsupported }
func (p process) Close(context.Context) error      { return p.Server.Close() }
