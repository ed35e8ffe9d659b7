package fingerprint

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"sync"
)

// An output receives canonical text. The zero value only counts bytes.
type output struct {
	size int       // number of bytes written
	buf  []byte    // if non-nil, the text, or the part that is not hashed yet
	hash hash.Hash // if non-nil, receives buf whenever it is full
}

func (o *output) write(p []byte) {
	o.size += len(p)
	if o.buf != nil {
		o.store(p)
	}
}

func (o *output) writeByte(c byte) {
	o.size++
	if o.buf != nil {
		o.store([]byte{c})
	}
}

func (o *output) writeString(s string) { o.write([]byte(s)) }

// writeLength writes the prefix of a hashed part that is n bytes long.
func (o *output) writeLength(n int) {
	var prefix [8]byte
	binary.BigEndian.PutUint64(prefix[:], uint64(n))
	o.write(prefix[:])
}

func (o *output) store(p []byte) {
	for o.hash != nil && len(p) > cap(o.buf)-len(o.buf) {
		p = p[copy(o.buf[len(o.buf):cap(o.buf)], p):]
		o.hash.Write(o.buf[:cap(o.buf)])
		o.buf = o.buf[:0]
	}
	o.buf = append(o.buf, p...)
}

// A hasher is the reusable state for computing one fingerprint.
type hasher struct {
	hash hash.Hash
	buf  [1024]byte
}

func newHasherPool(newHash func() hash.Hash) *sync.Pool {
	return &sync.Pool{New: func() any { return &hasher{hash: newHash()} }}
}

var unkeyedHashers = newHasherPool(sha256.New)

// digest returns the fingerprint of the length-prefixed parts that write adds
// to its argument. The output is passed by value to keep it off the heap.
func (s *Scheme) digest(write func(output) output) Print {
	pool := s.keyedHashers
	if pool == nil {
		pool = unkeyedHashers
	}
	h := pool.Get().(*hasher)
	defer pool.Put(h)
	h.hash.Reset()

	out := output{buf: h.buf[:0], hash: h.hash}
	out.writeLength(len(s.version))
	out.writeString(s.version)
	h.hash.Write(write(out).buf)

	sum := h.hash.Sum(h.buf[:0])
	text := append(append(sum[len(sum):], s.version...), ':')
	return Print(hex.AppendEncode(text, sum))
}
