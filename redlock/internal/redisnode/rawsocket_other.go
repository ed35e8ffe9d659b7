//go:build !linux

package redisnode

import (
	"io"
	"net"
)

// A rawSocket is an optimization for Linux. Other systems use net.Conn.
type rawSocket struct{ io.Reader }

// newRawSocket returns nil, because only Linux has this optimization.
func newRawSocket(net.Conn, func()) *rawSocket { return nil }

// writeAndWait is a stub that writes nothing, and returns all of pipeline as unsent.
func (*rawSocket) writeAndWait(pipeline []byte) (unsent []byte, err error) { return pipeline, nil }
