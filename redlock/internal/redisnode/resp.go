package redisnode

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/quorumlock/quorumlock/internal/redisreply"
)

// This file implements the subset of RESP2 and RESP3 that lock operations need.
// See https://redis.io/docs/latest/develop/reference/protocol-spec/.

// appendArrayHeader appends the header of an array of n elements.
func appendArrayHeader(b []byte, n int) []byte {
	b = append(b, '*')
	b = strconv.AppendInt(b, int64(n), 10)
	return append(b, "\r\n"...)
}

// appendBulkString appends word as a bulk string.
func appendBulkString(b []byte, word string) []byte {
	b = append(b, '$')
	b = strconv.AppendInt(b, int64(len(word)), 10)
	b = append(b, "\r\n"...)
	b = append(b, word...)
	return append(b, "\r\n"...)
}

// appendBulkInt appends n as a decimal bulk string.
func appendBulkInt(b []byte, n int64) []byte {
	var digits [20]byte
	return appendBulkString(b, string(strconv.AppendInt(digits[:0], n, 10)))
}

// A value is a RESP scalar, or the header of an aggregate such as an array.
type value struct {
	kind valueKind // which RESP type the value has
	n    int64     // the integer, or the number of elements
	text []byte    // a string's or error's contents; valid until the next read
}

// isError reports whether v is an error reply that starts with prefix.
func (v value) isError(prefix string) bool {
	return v.kind == valueError && bytes.HasPrefix(v.text, []byte(prefix))
}

// A valueKind classifies a RESP value: null, string, integer, error, array and so on.
type valueKind uint8

const (
	valueNull valueKind = iota
	valueText
	valueNumber
	valueError
	valueList  // n values follow
	valuePush  // a push message or an attribute; n values follow, which readReply skips
	valueMap   // a map or a set, which is valid only in skipped values; n values follow
	valueOther // a type that lock commands never return; text is the raw line
)

// String describes v for error messages. It omits the contents of strings and
// errors, which may include a token.
func (v value) String() string {
	switch v.kind {
	case valueNull:
		return "null"
	case valueText:
		return "a string"
	case valueError:
		return "an error"
	case valueNumber:
		return strconv.FormatInt(v.n, 10)
	case valueList:
		return fmt.Sprintf("an array of %d", v.n)
	}
	return strconv.Quote(string(v.text))
}

var errNotRESP = errors.New("reply is not valid Redis protocol (RESP)")

// Size limits for replies.
const (
	longestText = 512 << 20 // the largest string that Redis accepts
	longestLine = redisreply.MaxLine
	longestList = 1 << 16 // more elements than any batch has
)

// A respReader decodes replies from a node.
type respReader struct{ bufio.Reader }

// skipNull consumes the next value if it is an already buffered RESP2 null, and
// reports whether it did. This is the fast path for a successful SET.
func (r *respReader) skipNull() bool {
	const null = "$-1\r\n"
	buffered, _ := r.Peek(min(len(null), r.Buffered()))
	if string(buffered) != null {
		return false
	}
	r.Discard(len(null))
	return true
}

// readReply reads one value, or only the header of an array. It skips push
// messages, which a user's OnConnect hook may have enabled, and attributes.
func (r *respReader) readReply() (value, error) {
	for {
		v, err := r.readValue()
		if v.kind == valueMap {
			return value{}, errNotRESP
		}
		if err != nil || v.kind != valuePush {
			return v, err
		}
		if err := r.skip(v.n); err != nil {
			return value{}, err
		}
	}
}

// readValue reads one value, which may be the header of any aggregate.
func (r *respReader) readValue() (value, error) {
	line, err := r.readLine()
	if err != nil {
		return value{}, err
	}
	switch line[0] {
	case '+':
		return value{kind: valueText, text: line[1:]}, nil
	case '-':
		return value{kind: valueError, text: []byte(redisreply.Reason(string(line[1:])))}, nil
	case ':':
		n, err := strconv.ParseInt(string(line[1:]), 10, 64)
		if err != nil {
			return value{}, errNotRESP
		}
		return value{kind: valueNumber, n: n}, nil
	case '_':
		return value{}, nil
	case '#', ',', '(':
		return value{kind: valueOther, text: line}, nil
	case '$', '=', '!', '*', '>', '|', '%', '~':
		kind := line[0] // the next read invalidates line
		n, err := strconv.ParseInt(string(line[1:]), 10, 32)
		isText := kind == '$' || kind == '=' || kind == '!'
		listTooLong := !isText && n > longestList
		switch {
		case err != nil || n < -1 || n > longestText || listTooLong:
			return value{}, errNotRESP
		case n == -1:
			return value{}, nil
		case kind == '*':
			return value{kind: valueList, n: n}, nil
		case kind == '>':
			return value{kind: valuePush, n: n}, nil
		case kind == '|':
			return value{kind: valuePush, n: 2 * n}, nil
		case kind == '%':
			return value{kind: valueMap, n: 2 * n}, nil
		case kind == '~':
			return value{kind: valueMap, n: n}, nil
		}
		text, err := r.readBulk(int(n))
		if kind == '!' && err == nil {
			return value{kind: valueError, text: []byte(redisreply.Reason(string(text)))}, nil
		}
		if kind == '=' && err == nil { // RESP3 returns INFO as a verbatim string with the prefix "txt:"
			if len(text) < 4 || text[3] != ':' {
				return value{}, errNotRESP
			}
			text = text[4:]
		}
		return value{kind: valueText, text: text}, err
	}
	return value{}, errNotRESP
}

// skip discards n values and their nested elements. It does not recurse, so
// deep nesting cannot overflow the stack.
func (r *respReader) skip(n int64) error {
	for ; n > 0; n-- {
		v, err := r.readValue()
		switch {
		case err != nil:
			return err
		case v.kind == valueList, v.kind == valueMap:
			n += v.n
		case v.kind == valuePush:
			n += 1 + v.n
		}
	}
	return nil
}

// skipElements discards the elements of v if it is an array. v must be the last
// value returned by readReply.
func (r *respReader) skipElements(v value) error {
	if v.kind != valueList {
		return nil
	}
	return r.skip(v.n)
}

// readLine reads a non-empty line and returns it without the CRLF.
func (r *respReader) readLine() ([]byte, error) {
	line, err := r.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		head := bytes.Clone(line)
		for errors.Is(err, bufio.ErrBufferFull) && len(head) < longestLine {
			line, err = r.ReadSlice('\n')
			head = append(head, line...)
		}
		line = head
	}
	if errors.Is(err, bufio.ErrBufferFull) {
		return nil, errNotRESP
	}
	if err != nil {
		return nil, err
	}
	line, whole := bytes.CutSuffix(line, []byte("\r\n"))
	if !whole || len(line) == 0 {
		return nil, errNotRESP
	}
	return line, nil
}

// readBulk reads a string of n bytes and the CRLF that follows it.
func (r *respReader) readBulk(n int) ([]byte, error) {
	var text []byte
	var err error
	n += len("\r\n")
	if n <= r.Size() {
		if text, err = r.Peek(n); err == nil {
			r.Discard(n)
		}
	} else { // n is untrusted, so allocate only as data arrives
		var all bytes.Buffer
		_, err = io.CopyN(&all, r, int64(n))
		text = all.Bytes()
	}
	if err != nil {
		return nil, err
	}
	text, whole := bytes.CutSuffix(text, []byte("\r\n"))
	if !whole {
		return nil, errNotRESP
	}
	return text, nil
}

// appendCommand appends a command and its arguments to b, as a RESP array of bulk strings.
func appendCommand(b []byte, words ...string) []byte {
	b = appendArrayHeader(b, len(words))
	for _, word := range words {
		b = appendBulkString(b, word)
	}
	return b
}
