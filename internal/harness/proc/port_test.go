package proc

import (
	"net"
	"testing"
)

func TestReservedPortIsUsableButNotReservedTwice(t *testing.T) {
	p, err := ReservePort()
	if err != nil {
		t.Fatal(err)
	}
	defer p.Release()
	if again, err := reserve(p.Number); err == nil {
		again.Release()
		t.Errorf("port %d was reserved twice", p.Number)
	}
	l, err := net.Listen("tcp", p.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	p.Release()
	if again, err := reserve(p.Number); err == nil {
		again.Release()
		t.Errorf("port %d was reserved although it has a listener", p.Number)
	}
}

func TestReservePortHonorsLimit(t *testing.T) {
	const limit = firstPort + 500
	p, err := ReservePortUpTo(limit)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Release()
	if p.Number < firstPort || p.Number > limit {
		t.Errorf("got port %d, want %d to %d", p.Number, firstPort, limit)
	}
	if p, err := ReservePortUpTo(firstPort - 1); err == nil {
		p.Release()
		t.Errorf("got port %d, want an error", p.Number)
	}
}
