package normalize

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

// normalizeMultipart returns the length-prefixed headers and content of each part, in order,
// without the boundary, preamble and epilogue. opaque reports that a field could not be normalized.
// If the body is malformed or exceeds maxParts or maxLevels, ok is false.
func (n *normalization) normalizeMultipart(boundary string, body []byte) (text []byte, opaque, ok bool) {
	if boundary == "" || n.depth == 0 {
		return nil, false, false
	}
	n.depth--
	defer func() { n.depth++ }()
	text = make([]byte, 0, len(body))
	content := bytes.NewBuffer(make([]byte, 0, len(body)+bytes.MinRead)) // fits any part
	in := multipart.NewReader(bytes.NewReader(body), boundary)
	for i := 0; ; i++ {
		part, err := in.NextRawPart()
		if err == io.EOF { // also returned if the body ends inside a part's header
			final := []byte("\n--" + boundary + "--")
			return text, opaque, bytes.Contains(body, final) || bytes.HasPrefix(body, final[1:])
		}
		if err != nil || i == maxParts {
			return nil, false, false
		}
		content.Reset()
		if _, err := content.ReadFrom(part); err != nil {
			return nil, false, false
		}
		var partOpaque bool
		text, partOpaque = n.appendPart(text, part, content.Bytes())
		opaque = opaque || partOpaque
	}
}

// appendPart appends one part of a multipart body to text, the bytes to fingerprint. It normalizes a field, but
// copies a file verbatim, whatever its type. opaque reports that the part is a field that could not be normalized.
func (n *normalization) appendPart(text []byte, part *multipart.Part, body []byte) (_ []byte, opaque bool) {
	var header []byte
	for _, name := range slices.Sorted(maps.Keys(part.Header)) {
		for _, value := range part.Header[name] {
			if value, significant := n.normalizePartHeader(name, value); significant {
				header = appendLengthPrefixed(appendLengthPrefixed(header, []byte(name)), []byte(value))
			}
		}
	}
	representation := "bytes"
	// Part.FileName would parse the header without a limit on its parameters.
	_, disposition, _ := parseMediaType(part.Header.Get("Content-Disposition"))
	if disposition["filename"] == "" {
		c, err := n.normalizeContent(part.Header.Get("Content-Type"), "", body)
		if err == nil {
			body, representation = n.scheme.Text(c.Text), c.Representation
		}
		opaque = err != nil || c.Opaque
	}
	return appendLengthPrefixed(appendLengthPrefixed(appendLengthPrefixed(text, header), []byte(representation)), body), opaque
}

// normalizePartHeader returns the canonical value of a part's header, and whether to fingerprint it.
// Content-Length and identity transfer encodings are left out, because only some clients send them.
func (n *normalization) normalizePartHeader(name, value string) (canonical string, significant bool) {
	switch name {
	case "Content-Length":
		return "", false
	case "Content-Transfer-Encoding":
		value = strings.ToLower(value)
		return value, value != "binary" && value != "8bit" && value != "7bit"
	case "Content-Type", "Content-Disposition":
		kind, parameters, err := parseMediaType(value)
		if err != nil {
			return value, true
		}
		delete(parameters, "boundary")
		for name, value := range parameters {
			parameters[name] = n.normalizeText(value)
			if name == "charset" {
				parameters[name] = strings.ToLower(value)
			}
		}
		if canonical := mime.FormatMediaType(kind, parameters); canonical != "" {
			return canonical, true
		}
	}
	return value, true
}

// appendLengthPrefixed appends the length of piece and then piece, so that the
// boundaries between pieces are unambiguous.
func appendLengthPrefixed(text, piece []byte) []byte {
	return append(binary.BigEndian.AppendUint64(text, uint64(len(piece))), piece...)
}
