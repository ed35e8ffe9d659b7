package httpguard

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"io"
	"slices"
	"strings"
)

// unpacking is how unpack has ended.
type unpacking uint8

const (
	unpacked   unpacking = iota
	unreadable           // it is damaged, too large, or in an encoding that is not known here
	asItIs               // it is not encoded, whatever the header says
)

// unpack undoes the encodings that a Content-Encoding names: gzip, deflate and none, which
// many clients call by the name of their character set. What
// comes out may have 16 times the bytes of what goes in, or 1 MiB if that is more, so that
// a small request costs little memory.
func unpack(encoding string, body []byte) ([]byte, unpacking) {
	limit := max(1<<20, 16*len(body))
	for _, coding := range slices.Backward(strings.Split(encoding, ",")) {
		in := bytes.NewReader(body)
		var out io.Reader
		var err error
		switch strings.ToLower(strings.TrimSpace(coding)) {
		case "identity", "", "utf-8", "utf8", "us-ascii", "iso-8859-1":
			continue
		case "gzip", "x-gzip":
			out, err = gzip.NewReader(in)
		case "deflate":
			if out, err = zlib.NewReader(in); err == zlib.ErrHeader {
				in.Reset(body) // some clients leave out what is around it
				out, err = flate.NewReader(in), nil
			}
		default:
			return nil, unreadable
		}
		if err != nil {
			return nil, asItIs
		}
		plain, err := io.ReadAll(io.LimitReader(out, int64(limit)+1))
		if err != nil || in.Len() > 0 { // it is too much, or there is something behind it
			return nil, unreadable
		}
		body = plain
	}
	return body, unpacked
}
