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
	maxParts  = 1000 // as many as net/http takes in a form
	maxLevels = 4    // of parts within parts
)

// parts is what a multipart body says, without its boundary and what is outside of the
// parts: the headers and the content of each, in order, every piece after its length. It
// is false if the body is none, or has too many.
func (r reader) parts(boundary string, body []byte) ([]byte, bool) {
	if boundary == "" || r.depth == 0 {
		return nil, false
	}
	r.depth--
	text := []byte{}
	in := multipart.NewReader(bytes.NewReader(body), boundary)
	for n := 0; ; n++ {
		part, err := in.NextRawPart()
		if err == io.EOF {
			return text, true
		}
		if err != nil || n == maxParts {
			return nil, false
		}
		content, err := io.ReadAll(part)
		if err != nil {
			return nil, false
		}
		text = r.part(text, part, content)
	}
}

// part appends one part. A file is its bytes, whatever its type; a field is what it says.
func (r reader) part(text []byte, part *multipart.Part, body []byte) []byte {
	var header []byte
	for _, name := range slices.Sorted(maps.Keys(part.Header)) {
		for _, value := range part.Header[name] {
			if value, counts := r.header(name, value); counts {
				header = sized(sized(header, []byte(name)), []byte(value))
			}
		}
	}
	form := "bytes"
	if part.FileName() == "" {
		if c, err := r.read(part.Header.Get("Content-Type"), "", body); err == nil {
			body, form = r.scheme.Text(c.text), c.form
		}
	}
	return sized(sized(sized(text, header), []byte(form)), body)
}

// header is a header of a part in one spelling, and whether it says anything of what is in
// the part. Some clients add how long it is and that it is not encoded, others do not.
func (r reader) header(name, value string) (spelled string, counts bool) {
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
			if parameters[name] = r.text(value); name == "charset" {
				parameters[name] = strings.ToLower(value)
			}
		}
		if spelled := mime.FormatMediaType(kind, parameters); spelled != "" {
			return spelled, true
		}
	}
	return value, true
}

// sized appends a piece after its length, so that none can pass for two.
func sized(text, piece []byte) []byte {
	return append(binary.BigEndian.AppendUint64(text, uint64(len(piece))), piece...)
}
