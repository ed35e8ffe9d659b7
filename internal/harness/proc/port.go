package proc

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
)

// Reserved ports lie below the ephemeral range of Linux, macOS and Windows. While
// a server is down, the kernel could give an ephemeral port to another listener or
// to an outgoing connection, and a client dialing it could even connect to itself.
const (
	firstPort = 20000
	lastPort  = 29999
)

// A Port is a TCP port on 127.0.0.1 that is set aside for one server, whether or
// not that server is running.
type Port struct {
	Number int

	// claim is the UDP port with the same number. It excludes other processes
	// without blocking the TCP port, and ends with this process.
	claim net.PacketConn
}

// ReservePort returns an unused port. Until it is released, ReservePort does not
// return it again in any process. The caller must keep the Port and release it.
func ReservePort() (*Port, error) { return ReservePortUpTo(lastPort) }

// ReservePortUpTo is like [ReservePort], but the port does not exceed limit.
func ReservePortUpTo(limit int) (p *Port, err error) {
	count := min(limit, lastPort) - firstPort + 1
	if count <= 0 {
		return nil, fmt.Errorf("reserve a port: limit %d is below %d", limit, firstPort)
	}
	start := rand.IntN(count)
	for i := range count {
		if p, err = reserve(firstPort + (start+i)%count); err == nil {
			return p, nil
		}
	}
	return nil, fmt.Errorf("reserve a port: %w", err)
}

func reserve(number int) (p *Port, err error) {
	p = &Port{Number: number}
	if p.claim, err = net.ListenPacket("udp", p.Addr()); err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", p.Addr())
	if err != nil {
		p.Release()
		return nil, err
	}
	l.Close()
	return p, nil
}

// Addr returns the port's address, such as "127.0.0.1:20000".
func (p *Port) Addr() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(p.Number)) }

// Release ends the reservation. It may be called more than once, and on a nil Port.
func (p *Port) Release() {
	if p != nil {
		p.claim.Close()
	}
}
