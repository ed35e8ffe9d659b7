package normalize

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"io"
	"slices"
	"strings"
)

// decompressStatus says whether a request body could be decompressed, and if not, why.
type decompressStatus uint8

const (
	decompressed  decompressStatus = iota
	unreadable                     // corrupt, too large, or in an unsupported encoding
	notCompressed                  // not compressed, despite Content-Encoding
	truncatable                    // too large, but older versions truncated it; see normalization.truncate
)

// maxCodings is the maximum number of times a body may be compressed. Each layer
// may expand to the limit, so their number must be bounded as well.
const maxCodings = 5

// decompress reverses the encodings listed in a Content-Encoding header: gzip, deflate or identity
// (no encoding). Common charset names, which many clients send in this header, count as identity.
// To bound memory use, the output is limited to 16 times the input or 1 MiB, whichever is larger.
func (n *normalization) decompress(encoding string, body []byte) ([]byte, decompressStatus) {
	limit := max(1<<20, 16*int64(len(body)))
	var codings []string
	for coding := range strings.SplitSeq(encoding, ",") {
		coding = strings.ToLower(strings.TrimSpace(coding))
		switch coding {
		case "identity", "", "utf-8", "utf8", "us-ascii", "iso-8859-1":
		default:
			codings = append(codings, coding)
		}
	}
	for i, coding := range slices.Backward(codings) {
		if len(codings)-i > maxCodings {
			return nil, unreadable
		}
		// Measure the output first, so that an oversized body costs no memory.
		in := bytes.NewReader(body)
		out, status := newDecompressor(coding, in)
		if status != decompressed {
			return nil, status
		}
		size, err := io.Copy(io.Discard, io.LimitReader(out, limit+1))
		switch {
		case err != nil, in.Len() > 0: // unread input means oversized output or trailing data
			return nil, unreadable
		case size > limit && !n.truncate:
			return nil, truncatable
		case i > 0:
			n.memory.reserve(limit + 1) // for the remaining layers, whose sizes are unknown
		default:
			n.memory.reserve(size)
		}
		out, _ = newDecompressor(coding, bytes.NewReader(body))
		body = make([]byte, size)
		if _, err := io.ReadFull(out, body); err != nil {
			return nil, unreadable
		}
	}
	return body, decompressed
}

// newDecompressor returns a reader that decodes gzip or deflate input, or a status that says why it cannot.
func newDecompressor(coding string, in *bytes.Reader) (out io.Reader, status decompressStatus) {
	var err error
	switch coding {
	case "gzip", "x-gzip":
		out, err = gzip.NewReader(in)
	case "deflate":
		if out, err = zlib.NewReader(in); err == zlib.ErrHeader {
			in.Seek(0, io.SeekStart) // some clients omit the zlib wrapper
			out, err = flate.NewReader(in), nil
		}
	default:
		return nil, unreadable
	}
	if err != nil {
		return nil, notCompressed
	}
	return out, decompressed
}

// Decompressor returns a reader that decodes body, for a replayed response. It reports false unless
// body is in coding, which must be gzip or deflate.
func Decompressor(coding string, body []byte) (io.Reader, bool) {
	out, status := newDecompressor(coding, bytes.NewReader(body))
	return out, status == decompressed
}
