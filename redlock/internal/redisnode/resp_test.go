package redisnode

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/node"
)

// valuesOf decodes text one byte at a time, until EOF or another error.
func valuesOf(text string) (all []string, err error) {
	var r respReader
	r.Reset(iotest.OneByteReader(strings.NewReader(text)))
	for {
		v, err := r.readReply()
		if err != nil {
			return all, err
		}
		switch v.kind {
		case valueText, valueError:
			all = append(all, strconv.Quote(string(v.text)))
		default:
			all = append(all, fmt.Sprint(v))
		}
	}
}

// The cases cover RESP2, RESP3, and truncated and malformed replies.
func TestReadReplyDecodesRESP(t *testing.T) {
	long := strings.Repeat("x", 10_000)
	for _, c := range []struct {
		text string
		want string
		err  error
	}{
		{"+OK\r\n:7\r\n:-1\r\n", `"OK" 7 -1`, io.EOF},
		{"$-1\r\n_\r\n*-1\r\n", "null null null", io.EOF},
		{"$0\r\n\r\n$5\r\na\r\nbc\r\n", `"" "a\r\nbc"`, io.EOF},
		{"*2\r\n:1\r\n$3\r\nhis\r\n", `an array of 2 1 "his"`, io.EOF},
		{"-ERR no\r\n", `"ERR no"`, io.EOF},
		{"#t\r\n,1.5\r\n(123\r\n", `"#t" ",1.5" "(123"`, io.EOF},
		{"$10000\r\n" + long + "\r\n:1\r\n", `"` + long + `" 1`, io.EOF},
		{"-" + long + "\r\n:1\r\n", `"` + long + `" 1`, io.EOF},
		{">2\r\n+invalidate\r\n*2\r\n$1\r\na\r\n_\r\n:1\r\n", "1", io.EOF},
		{">1\r\n>1\r\n+x\r\n+y\r\n:1\r\n", "1", io.EOF},
		{">1\r\n*1\r\n>1\r\n*2\r\n+x\r\n+y\r\n+z\r\n:1\r\n", "1", io.EOF},
		{">2\r\n%1\r\n+key\r\n~2\r\n+a\r\n+b\r\n!2\r\nno\r\n:1\r\n", "1", io.EOF}, // a push with a map, a set and an error
		{"|1\r\n+ttl\r\n:9\r\n:1\r\n", "1", io.EOF},                               // an attribute
		{"*2\r\n:1\r\n|1\r\n+ttl\r\n%1\r\n+a\r\n+b\r\n:2\r\n", "an array of 2 1 2", io.EOF},
		{">1\r\n|1\r\n+ttl\r\n:9\r\n+x\r\n:1\r\n", "1", io.EOF},
		{"%1\r\n:1\r\n:1\r\n", "", errNotRESP}, // a map is never a reply to a lock command
		{"~1\r\n:1\r\n", "", errNotRESP},
		{"=8\r\ntxt:info\r\n:1\r\n", `"info" 1`, io.EOF},
		{"=3\r\ntxt\r\n", "", errNotRESP},
		{"+" + strings.Repeat(long, 100) + "\r\n", "", errNotRESP},
		{"$3\r\nhi", "", io.EOF},
		{"$3\r\nhis", "", io.EOF},
		{"$-1", "", io.EOF},
		{"$10000\r\n" + long, "", io.EOF},
		{">2\r\n+invalidate\r\n", "", io.EOF},
		{"\r\n", "", errNotRESP},
		{"OK\r\n", "", errNotRESP},
		{"+OK\n", "", errNotRESP},
		{":one\r\n", "", errNotRESP},
		{"$x\r\n", "", errNotRESP},
		{"$-2\r\n", "", errNotRESP},
		{"$2\r\nhis\r\n", "", errNotRESP},
		{"$99999999999\r\n", "", errNotRESP},
		{"$600000000\r\n", "", errNotRESP},
		{"*2000000\r\n", "", errNotRESP},
	} {
		all, err := valuesOf(c.text)
		if got := strings.Join(all, " "); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%.40q: got %.40s and %v, want %.40s and %v", c.text, got, err, c.want, c.err)
		}
	}
}

func TestReadReplyDoesNotPreallocateDeclaredLength(t *testing.T) {
	const text = "$500000000\r\nhis"
	if n := testing.AllocsPerRun(1, func() { valuesOf(text) }); n > 100 {
		t.Errorf("%v allocations", n)
	}
	const runs = 100
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range runs {
		valuesOf(text)
	}
	runtime.ReadMemStats(&after)
	if n := (after.TotalAlloc - before.TotalAlloc) / runs; n > 1<<20 {
		t.Errorf("allocated %d bytes for 3 bytes of data, want at most 1 MiB", n)
	}
}

// endless is a reader that repeats a string for a given number of bytes.
type endless struct {
	says string
	left int
}

func (e *endless) Read(b []byte) (int, error) {
	if e.left <= 0 {
		return 0, io.EOF
	}
	n := copy(b, strings.Repeat(e.says, len(b)/len(e.says)))
	e.left -= n
	return n, nil
}

func TestSkipHandlesDeepNesting(t *testing.T) {
	for _, says := range []string{">1\r\n", "*1\r\n"} {
		var r respReader
		r.Reset(&endless{says, 32 << 20}) // deep enough to overflow the stack of a recursive parser
		if err := r.skip(1); err != io.EOF {
			t.Errorf("%q: %v", says, err)
		}
	}
}

func TestReadReplyLimitsLineLength(t *testing.T) {
	e := &endless{"x", 1 << 20}
	var r respReader
	r.Reset(e)
	if v, err := r.readReply(); err != errNotRESP || e.left == 0 {
		t.Errorf("got %v, %v with %d bytes unread", v, err, e.left)
	}
}

// FuzzValues checks that decoding any input terminates without a panic.
func FuzzValues(f *testing.F) {
	for _, text := range []string{"+OK\r\n", "$3\r\nhis\r\n", "*2\r\n:1\r\n_\r\n", ">1\r\n+x\r\n:1\r\n", "*1\r\n*1\r\n*1\r\n"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := valuesOf(string(b)); err == nil {
			t.Error("got nil error at the end of the input")
		}
		var r respReader
		r.Reset(bytes.NewReader(b))
		for {
			if v, err := r.readReply(); err != nil || v.kind == valueList && r.skip(v.n) != nil {
				return
			}
		}
	})
}

// The cases cover SET with the GET option, and SET followed by a separate GET.
func TestReadInterpretsSETReplies(t *testing.T) {
	const token = "0b93a7c2"
	for _, c := range []struct {
		answer      string
		separateGet bool
		want        string
	}{
		{"$-1\r\n", false, "granted"},
		{"_\r\n", false, "granted"},
		{"$8\r\n0b93a7c2\r\n", false, "granted"},
		{"$3\r\nhis\r\n", false, "denied(his)"},
		{"$0\r\n\r\n", false, "denied"},
		{"+OK\r\n$8\r\n0b93a7c2\r\n", true, "granted"},
		{"+OK\r\n$-1\r\n", true, "granted"},            // expired before the GET
		{"$-1\r\n$8\r\n0b93a7c2\r\n", true, "granted"}, // set by an earlier send
		{"$-1\r\n$3\r\nhis\r\n", true, "denied(his)"},
		{"_\r\n_\r\n", true, "denied"},
		{"$-1\r\n-WRONGTYPE Operation against a key\r\n", true, "denied(WRONGTYPE Operation against a key)"},
		{"-LOADING Redis is loading\r\n-LOADING Redis is loading\r\n", true, "unknown(LOADING Redis is loading)"},
		{"-WRONGTYPE Operation against a key\r\n", false, "denied(WRONGTYPE Operation against a key)"},
		{"-LOADING Redis is loading\r\n", false, "unknown(LOADING Redis is loading)"},
		{":1\r\n", false, `unknown(unexpected SET reply: 1)`},
		{"*2\r\n:1\r\n:2\r\n", false, `unknown(unexpected SET reply: an array of 2)`},
		{"#t\r\n", false, `unknown(unexpected SET reply: "#t")`},
	} {
		conn := redisConn{socket: &handshakeConn{}}
		conn.socket.values.Reset(strings.NewReader(c.answer + ":7\r\n"))
		batch := batchtest.Of(batchtest.Acquire("k", token, time.Second))
		errReply, err := conn.read(batch, dialect{separateGet: c.separateGet})
		if err != nil {
			t.Errorf("%q: %v", c.answer, err)
		}
		if got := batchtest.FormatReplies(batch); got != c.want {
			t.Errorf("%q plain=%t: got %s, want %s", c.answer, c.separateGet, got, c.want)
		}
		if nothing := batch[0].Reply.Nothing; nothing != (errReply != nil && batch[0].Reply.Vote == quorum.Unknown) {
			t.Errorf("%q: unexpected Reply.Nothing = %t", c.answer, nothing)
		}
		if next, err := conn.socket.values.readReply(); err != nil || next.n != 7 {
			t.Errorf("%q: next reply: got %v, %v; want 7", c.answer, next, err)
		}
	}
}

// An inspection consumes exactly two replies, whatever their types, and its
// errors do not reveal the holder's token.
func TestReadInterpretsGETAndPTTLReplies(t *testing.T) {
	for answer, want := range map[string]string{
		"$3\r\nhis\r\n:5\r\n":             "granted(his)",
		"$-1\r\n:-2\r\n":                  "denied",
		"-WRONGTYPE Operation\r\n:5\r\n":  "denied(WRONGTYPE Operation)",
		"-NOPERM no\r\n-NOPERM no\r\n":    "unknown(NOPERM no)",
		"$3\r\nhis\r\n-NOPERM no\r\n":     "unknown(NOPERM no)",
		"$3\r\nhis\r\n+OK\r\n":            "unknown(unexpected PTTL reply: a string)",
		"$3\r\nhis\r\n*2\r\n:1\r\n:2\r\n": "unknown(unexpected PTTL reply: an array of 2)",
		"*2\r\n:1\r\n:2\r\n:5\r\n":        "unknown(unexpected GET reply: an array of 2)",
		":1\r\n:5\r\n":                    "unknown(unexpected GET reply: 1)",
	} {
		conn := redisConn{socket: &handshakeConn{}}
		conn.socket.values.Reset(strings.NewReader(answer + ":7\r\n"))
		batch := batchtest.Of(batchtest.Inspect("k"))
		if _, err := conn.read(batch, dialect{}); err != nil {
			t.Errorf("%q: %v", answer, err)
		}
		if got := batchtest.FormatReplies(batch); got != want {
			t.Errorf("%q: got %s, want %s", answer, got, want)
		}
		if next, err := conn.socket.values.readReply(); err != nil || next.n != 7 {
			t.Errorf("%q: next reply: got %v, %v; want 7", answer, next, err)
		}
	}
}

// Data that go-redis does not consume must remain available to later readers.
func TestHandshakeConnReadsOneLineAtATime(t *testing.T) {
	here, there := net.Pipe()
	defer here.Close()
	go func() {
		defer there.Close()
		io.Copy(there, strings.NewReader("$3\r\nhis\r\n:7\r\n"))
	}()
	h := newHandshakeConn(here)
	theirs := bufio.NewReader(h)
	for _, want := range []string{"$3\r\n", "his\r\n"} {
		if got, err := theirs.ReadString('\n'); err != nil || got != want {
			t.Fatalf("got %q, %v", got, err)
		}
	}
	if v, err := h.values.readReply(); err != nil || v.n != 7 {
		t.Errorf("next reply: got %v, %v; want 7", v, err)
	}
}

// BenchmarkValues measures decoding the replies to a batch of 64 operations.
func BenchmarkValues(b *testing.B) {
	text := []byte(strings.Repeat("$-1\r\n", 64))
	var r respReader
	b.ReportAllocs()
	for b.Loop() {
		r.Reset(bytes.NewReader(text))
		for range 64 {
			if _, err := r.readReply(); err != nil {
				b.Fatal(err)
			}
		}
	}
}

func TestReplyErrorsOmitToken(t *testing.T) {
	const token = "0b93a7c2-secret"
	for _, c := range []struct {
		op     node.Op
		answer string
	}{
		{batchtest.Inspect("k"), "$15\r\n" + token + "\r\n+" + token + "\r\n"},
		{batchtest.Release("k", token), "*1\r\n-ERR " + token + "\r\n"},
		{batchtest.Release("k", token), "-ERR " + token + "\r\n"},
		{batchtest.Acquire("k", token, time.Second), "-ERR " + token + "\r\n"},
	} {
		conn := redisConn{socket: &handshakeConn{}}
		conn.socket.values.Reset(strings.NewReader(c.answer))
		batch := batchtest.Of(c.op)
		if _, err := conn.read(batch, dialect{}); err != nil {
			t.Fatal(err)
		}
		if r := batch[0].Reply; r.Vote != quorum.Unknown || strings.Contains(r.Err.Error(), token) {
			t.Errorf("%q: got %v: %v", c.answer, r.Vote, r.Err)
		}
	}
}
