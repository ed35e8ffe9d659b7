package redisproc

import (
	"bytes"
	"strconv"
	"strings"
)

// frame returns the length of the first RESP value or inline command in b, or 0
// if it is incomplete. Input that is not RESP is split into lines.
func frame(b []byte) int {
	end := bytes.IndexByte(b, '\n') + 1
	if end == 0 {
		return 0
	}
	n, err := strconv.Atoi(strings.TrimSpace(string(b[1:end])))
	if err != nil || n < 0 {
		return end
	}
	switch b[0] {
	case '$', '=', '!':
		if n > len(b)-end-len("\r\n") {
			return 0
		}
		return end + n + len("\r\n")
	case '*', '~', '>':
		return elements(b, end, n)
	case '%':
		return elements(b, end, 2*n)
	case '|': // attribute pairs, followed by the annotated value
		return elements(b, end, 2*n+1)
	}
	return end
}

// elements returns the offset just past the n values that start at b[from], or
// 0 if they are incomplete.
func elements(b []byte, from, n int) int {
	for range n {
		length := frame(b[from:])
		if length == 0 {
			return 0
		}
		from += length
	}
	return from
}

// frames splits b into complete values and an incomplete remainder.
func frames(b []byte) (whole [][]byte, rest []byte) {
	for {
		n := frame(b)
		if n == 0 {
			return whole, b
		}
		whole, b = append(whole, b[:n]), b[n:]
	}
}

// command returns the lowercase command name of a request.
func command(request []byte) string {
	text := string(request)
	if strings.HasPrefix(text, "*") {
		if lines := strings.SplitN(text, "\r\n", 4); len(lines) == 4 {
			text = lines[2]
		}
	}
	name, _, _ := strings.Cut(strings.TrimSpace(text), " ")
	return strings.ToLower(name)
}

// words returns the command name and arguments of a complete request. It splits
// an inline command at spaces, without regard to quotes.
func words(request []byte) []string {
	if !bytes.HasPrefix(request, []byte("*")) {
		return strings.Fields(string(request))
	}
	_, body, _ := bytes.Cut(request, []byte("\n"))
	values, _ := frames(body)
	list := make([]string, len(values))
	for i, value := range values {
		_, text, _ := bytes.Cut(value, []byte("\n"))
		list[i] = strings.TrimSuffix(string(text), "\r\n")
	}
	return list
}
