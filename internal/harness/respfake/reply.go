package respfake

import (
	"fmt"
	"strconv"
	"strings"
)

// A command returns its reply as a string (sent as a bulk string), int, int64,
// nil, []any, error, or one of these types.
type (
	status   string // a simple string: +OK
	verbatim string // a verbatim string in RESP3, a bulk string in RESP2
	mapping  []any  // alternating keys and values: a map in RESP3, an array in RESP2
)

// A failure is a Redis error reply.
type failure string

func (f failure) Error() string { return string(f) }

func failf(format string, args ...any) failure { return failure(fmt.Sprintf(format, args...)) }

const statusOK = status("OK")

// ErrWrongType is the error reply to a command on a key that holds the wrong
// type.
var ErrWrongType error = failure("WRONGTYPE Operation against a key holding the wrong kind of value")

var (
	errSyntax     error = failure("ERR syntax error")
	errNotInteger error = failure("ERR value is not an integer or out of range")
)

// appendReply appends the encoding of reply in RESP version proto to b.
func appendReply(b []byte, reply any, proto int) []byte {
	switch v := reply.(type) {
	case nil:
		if proto == 3 {
			return append(b, "_\r\n"...)
		}
		return append(b, "$-1\r\n"...)
	case status:
		return append(append(append(b, '+'), v...), "\r\n"...)
	case error:
		return append(append(append(b, '-'), oneLine.Replace(v.Error())...), "\r\n"...)
	case bool:
		// Redis converts Lua true to 1 and false to nil.
		if v {
			return appendReply(b, 1, proto)
		}
		return appendReply(b, nil, proto)
	case int:
		return appendHead(b, ':', int64(v))
	case int64:
		return appendHead(b, ':', v)
	case string:
		b = appendHead(b, '$', int64(len(v)))
		return append(append(b, v...), "\r\n"...)
	case verbatim:
		if proto != 3 {
			return appendReply(b, string(v), proto)
		}
		b = appendHead(b, '=', int64(len(v)+4))
		return append(append(append(b, "txt:"...), v...), "\r\n"...)
	case []any:
		return appendEach(appendHead(b, '*', int64(len(v))), v, proto)
	case mapping:
		if proto != 3 {
			return appendReply(b, []any(v), proto)
		}
		return appendEach(appendHead(b, '%', int64(len(v)/2)), v, proto)
	}
	panic(fmt.Sprintf("respfake: script or command returned unsupported type %T", reply))
}

func appendHead(b []byte, kind byte, n int64) []byte {
	return append(strconv.AppendInt(append(b, kind), n, 10), "\r\n"...)
}

func appendEach(b []byte, vs []any, proto int) []byte {
	for _, v := range vs {
		b = appendReply(b, v, proto)
	}
	return b
}

var oneLine = strings.NewReplacer("\r", " ", "\n", " ")

// parseInt parses a decimal integer. Like Redis, it rejects a plus sign and
// leading zeros.
func parseInt(s string) (int64, error) {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || strconv.FormatInt(n, 10) != s {
		return 0, errNotInteger
	}
	return n, nil
}
