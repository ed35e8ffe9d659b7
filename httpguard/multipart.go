package httpguard

import (
	"bytes"
	"encoding/binary"
	"io"
	"maps"
	"mime"
	"mime/multipart"
	"slices"
	"strings"
)

const (
	maxParts  = 1000 // same as net/http's limit for forms
	maxLevels = 4    // maximum multipart nesting depth
)

// normalizeMultipart returns the length-prefixed headers and content of each part,
// in order, omitting the boundary, preamble and epilogue. It returns false if the
// body is malformed or exceeds maxParts or maxLevels.
func (n normalizer) normalizeMultipart(boundary string, body []byte) ([]byte, bool) {
	if boundary == "" || n.depth == 0 {
		return nil, false
	}
	n.depth--
	text := []byte{}
	in := multipart.NewReader(bytes.NewReader(body), boundary)
	for i := 0; ; i++ {
		part, err := in.NextRawPart()
		if err == io.EOF {
			return text, true
		}
		if err != nil || i == maxParts {
			return nil, false
		}
		content, err := io.ReadAll(part)
		if err != nil {
			return nil, false
		}
		text = n.appendPart(text, part, content)
	}
}

// appendPart appends one part to text. Fields are normalized; files are copied
// verbatim, regardless of their type.
func (n normalizer) appendPart(text []byte, appendPart *multipart.Part, body []byte) []byte {
	var header []byte
	for _, name := range slices.Sorted(maps.Keys(appendPart.Header)) {
		for _, value := range appendPart.Header[name] {
			if value, counts := n.normalizePartHeader(name, value); counts {
				header = appendLengthPrefixed(appendLengthPrefixed(header, []byte(name)), []byte(value))
			}
		}
	}
	form := "bytes"
	if appendPart.FileName() == "" {
		if c, err := n.normalize(appendPart.Header.Get("Content-Type"), "", body); err == nil {
			body, form = n.scheme.Text(c.text), c.form
		}
	}
	return appendLengthPrefixed(appendLengthPrefixed(appendLengthPrefixed(text, header), []byte(form)), body)
}

// normalizePartHeader returns the canonical value of a part's header and reports
// whether the header is significant. Content-Length and identity transfer encodings
// are not, because only some clients send them.
func (n normalizer) normalizePartHeader(name, value string) (spelled string, counts bool) {
	switch name {
	case "Content-Length":
		return "", false
	case "Content-Transfer-Encoding":
		value = strings.ToLower(value)
		return value, value != "binary" && value != "8bit" && value != "7bit"
	case "Content-Type", "Content-Disposition":
		kind, parameters, err := mime.ParseMediaType(value)
		if err != nil {
			return value, true
		}
		delete(parameters, "boundary")
		for name, value := range parameters {
			if parameters[name] = n.normalizeText(value); name == "charset" {
				parameters[name] = strings.ToLower(value)
			}
		}
		if spelled := mime.FormatMediaType(kind, parameters); spelled != "" {
			return spelled, true
		}
	}
	return value, true
}

// appendLengthPrefixed appends the length of piece and then piece, so that the
// boundaries between pieces are unambiguous.
func appendLengthPrefixed(text, piece []byte) []byte {
	return append(binary.BigEndian.AppendUint64(text, uint64(len(piece))), piece...)
}
