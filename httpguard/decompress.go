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

// decompressStatus is the outcome of decompress.
type decompressStatus uint8

const (
	decompressed  decompressStatus = iota
	unreadable                     // corrupt, too large, or in an unsupported encoding
	notCompressed                  // not compressed, despite Content-Encoding
)

// decompress reverses the encodings listed in a Content-Encoding header. It
// supports gzip, deflate and identity (no encoding). Common charset names,
// which many clients send in this header, are treated as identity. To bound
// memory use, the output is limited to 16 times the input or 1 MiB, whichever
// is larger.
func decompress(encoding string, body []byte) ([]byte, decompressStatus) {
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
				in.Reset(body) // some clients omit the zlib wrapper
				out, err = flate.NewReader(in), nil
			}
		default:
			return nil, unreadable
		}
		if err != nil {
			return nil, notCompressed
		}
		plain, err := io.ReadAll(io.LimitReader(out, int64(limit)+1))
		if err != nil || in.Len() > 0 { // unread input means oversized output or trailing data
			return nil, unreadable
		}
		body = plain
	}
	return body, decompressed
}
