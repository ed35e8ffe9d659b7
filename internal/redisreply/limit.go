package redisreply

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

const (
	// MaxLine is the limit on the bytes of a line. It is longer than any line that Redis sends.
	MaxLine = 1 << 16

	// maxElements is the limit on the elements of all aggregates. It admits the CLUSTER SLOTS of a
	// cluster in which each of the 16,384 slots is its own range, with ten replicas.
	maxElements = 1 << 21
)

// ErrRejected matches every error of a [Checker].
var ErrRejected = errors.New("reply rejected")

// A rejection is the cause of an ErrRejected. It has no Unwrap method, because go-redis unwraps the
// errors of its handshake, which would drop the cause.
type rejection string

func (r rejection) Error() string        { return ErrRejected.Error() + ": " + string(r) }
func (r rejection) Is(target error) bool { return target == ErrRejected }

// A Checker follows the replies on one connection, and keeps them from exhausting memory in go-redis,
// which allocates an aggregate as soon as it reads the declared length, and reads a line of any length.
// It is not safe for concurrent use.
//
// The limits apply to the sum of all replies to one command or pipeline, including push messages and
// attributes, so splitting or nesting a value does not evade them. go-redis limits the depth itself.
type Checker struct {
	MaxBytes int // the limit on the size of the replies between two calls of Reset

	size     int    // bytes received or declared since Reset
	elements int    // elements declared since Reset
	line     []byte // the start of an incomplete line
	unread   int    // bytes that remain of a string and its CRLF
	err      error  // the first error
}

// Reset starts a new count. Call it when go-redis writes a command.
func (c *Checker) Reset() { c.size, c.elements = 0, 0 }

// Check takes the next bytes from the server, and returns an error if go-redis must not read them.
// After an error, all later calls return it too.
func (c *Checker) Check(b []byte) error {
	for len(b) > 0 && c.err == nil {
		if c.unread > 0 {
			n := min(c.unread, len(b))
			c.unread -= n
			b = b[n:]
			continue
		}
		text, rest, complete := bytes.Cut(b, []byte("\n"))
		c.line = append(c.line, text...)
		b = rest
		if len(c.line) > MaxLine {
			c.err = rejection(fmt.Sprintf("a line has more than %d bytes", MaxLine))
		} else if complete {
			c.err = c.countLine(c.line)
			c.line = c.line[:0]
		}
	}
	return c.err
}

// countLine counts line, which lacks its final LF, and the string or elements that it declares.
func (c *Checker) countLine(line []byte) error {
	if err := c.countBytes(len(line) + len("\n")); err != nil {
		return err
	}
	if len(line) == 0 || strings.IndexByte("$=!*~>%|", line[0]) < 0 {
		return nil
	}
	// Parse as go-redis does, which accepts a plus sign and leading zeros.
	digits, hasCR := bytes.CutSuffix(line[1:], []byte("\r"))
	n, err := strconv.Atoi(string(digits))
	if err != nil || !hasCR || n < -1 {
		return rejection(fmt.Sprintf("invalid length in %.32q", line))
	}
	if n == -1 { // null
		return nil
	}
	switch line[0] {
	case '$', '=', '!':
		c.unread = n + len("\r\n")
		return c.countBytes(n)
	case '%', '|':
		n = 2 * min(n, maxElements)
	}
	if n > maxElements-c.elements {
		return rejection(fmt.Sprintf("it declares more than %d elements", maxElements))
	}
	c.elements += n
	return nil
}

// countBytes adds n to c.size, or returns an error if that would exceed the limit.
func (c *Checker) countBytes(n int) error {
	if n > c.MaxBytes-c.size {
		return rejection(fmt.Sprintf("it has more than %d bytes", c.MaxBytes))
	}
	c.size += n
	return nil
}
