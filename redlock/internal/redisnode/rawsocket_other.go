//go:build !linux || race

package redisnode

import (
	"io"
	"net"
)

// A rawSocket is an optimization that this build does not use; see rawsocket.go.
type rawSocket struct{ io.Reader }

func newRawSocket(net.Conn, func()) *rawSocket { return nil }

func (*rawSocket) writeAndWait(request []byte) (unsent []byte, err error) { return request, nil }
