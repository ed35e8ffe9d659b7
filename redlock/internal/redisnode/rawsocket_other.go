//go:build !linux

package redisnode

import (
	"io"
	"net"
)

// A rawSocket is an optimization for Linux. Other systems use net.Conn.
type rawSocket struct{ io.Reader }

func newRawSocket(net.Conn, func()) *rawSocket { return nil }

func (*rawSocket) writeAndWait(pipeline []byte) (unsent []byte, err error) { return pipeline, nil }
