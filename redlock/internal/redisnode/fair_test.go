package redisnode

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/stored"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/batchtest"
	"github.com/quorumlock/quorumlock/redlock/node"
)

func TestFairConstantsAgree(t *testing.T) {
	quote := func(s string) string { return "'" + strings.ReplaceAll(s, "\n", `\n`) + "'" }
	for _, line := range []string{
		"reserved = " + quote(string(node.Reserved)),
		"readersHeader = " + quote(stored.ReadersHeader),
		"queueHeader = " + quote(stored.QueueHeader),
		fmt.Sprint("maxReaders = ", node.MaxReaders),
		fmt.Sprintf("maxWaiters, waitTime, turnTime = %d, %d, %d", node.MaxWaiters, node.WaitTime.Milliseconds(), node.TurnTime.Milliseconds()),
	} {
		if !strings.Contains(fairScript().Source, "local "+line+"\n") {
			t.Errorf("the script lacks %q", line)
		}
	}
	if !strings.HasPrefix(stored.ReadersHeader, string(node.Readers)+"\n") {
		t.Errorf("header %q does not start with node.Readers", stored.ReadersHeader)
	}
	if text := node.ErrTooManyReaders.Error(); !strings.Contains(text, fmt.Sprintf(" %d ", node.MaxReaders)) {
		t.Errorf("%q does not name the limit of %d", text, node.MaxReaders)
	}
}

var (
	queuedOp  = node.Op{Kind: node.OpAcquire, Token: "t", Fair: true, Waiter: &node.Waiter{}}
	sharedOp  = node.Op{Kind: node.OpAcquire, Token: "t", Fair: true, Waiter: &node.Waiter{}, Shared: true}
	renewOp   = node.Op{Kind: node.OpExtend, Token: "t", Fair: true, Shared: true}
	listingOp = node.Op{Kind: node.OpInspect, Fair: true}
)

// readFairReply reads the reply to op from text, and returns the rest of text.
func readFairReply(op *node.Op, text string) (rest string, err error) {
	c := redisConn{socket: &handshakeConn{}}
	c.socket.values.Reset(strings.NewReader(text))
	_, err = c.read(command{op}, dialect{})
	unread, _ := io.ReadAll(&c.socket.values)
	return string(unread), err
}

func bulk[T ~string](s T) string { return string(appendBulkString(nil, string(s))) }

func TestReadInterpretsFairReplies(t *testing.T) {
	const position = "*3\r\n:7\r\n:2\r\n"
	readers, queue := bulk(stored.ReadersHeader+"90\n90 a\n10 b\n"), bulk(stored.QueueHeader+"50\n50 r-- 1 c.1 a b\n")
	for _, test := range []struct {
		op           node.Op
		answer, want string // want is empty if the connection must end
	}{
		{queuedOp, "*2\r\n:7\r\n:0\r\n$-1\r\n", "granted 7 0"},
		{queuedOp, "*2\r\n:7\r\n:9999999999\r\n" + bulk(node.Reserved), "denied(" + string(node.Reserved) + ") 7 128"},
		{queuedOp, "-NOSCRIPT no\r\n$-1\r\n", "granted 0 0"},
		{queuedOp, "*1\r\n*1\r\n:1\r\n" + readers, "denied(" + string(node.Readers) + ") 0 0"},
		{queuedOp, "*2\r\n:-1\r\n:0\r\n$-1\r\n", ""},
		{queuedOp, "*2\r\n:7\r\n:0\r\n", ""},
		{sharedOp, position + ":1\r\n", "granted 7 2"},
		{sharedOp, position + bulk("t"), "denied(t) 7 2"},
		{sharedOp, position + ":0\r\n", "denied(" + errNoLock.Error() + ") 7 2"},
		{sharedOp, position + ":-2\r\n", "denied(" + node.ErrTooManyReaders.Error() + ") 7 2"},
		{sharedOp, position + ":2\r\n", "unknown(unexpected acquire script reply: 2) 7 2"},
		{sharedOp, position + "_\r\n", "unknown(unexpected acquire script reply: null) 7 2"},
		{sharedOp, position + "*1\r\n:1\r\n", "unknown(unexpected acquire script reply: an array of 1) 7 2"},
		{sharedOp, "*1\r\n:1\r\n", "unknown(unexpected acquire script reply: an array of 1) 0 0"},
		{sharedOp, ":1\r\n", "unknown(unexpected acquire script reply: 1) 0 0"},
		{sharedOp, "-OOM full\r\n", "unknown(OOM full) 0 0"},
		{sharedOp, "*3\r\n+x\r\n:0\r\n:1\r\n", ""},
		{renewOp, "*1\r\n:1\r\n", "granted 0 0"},
		{renewOp, "*1\r\n" + bulk(node.Reserved), "denied 0 0"},
		{renewOp, ":1\r\n", "unknown(unexpected extend script reply: 1) 0 0"},
		{listingOp, readers + ":40\r\n" + queue + ":5\r\n", "granted(" + string(node.Readers) + ") 0 0 1 readers [{c.1 a b true}]"},
		{listingOp, readers + ":-1\r\n-NOPERM no\r\n-NOPERM no\r\n", "granted(" + string(node.Readers) + ") 0 0"},
		{listingOp, "_\r\n:-2\r\n" + bulk("data") + ":5\r\n", "denied 0 0"},
	} {
		op, next := test.op, ":7\r\n"
		if test.want == "" {
			next = ""
		}
		rest, err := readFairReply(&op, test.answer+next)
		got := fmt.Sprintf("%s %d %d", batchtest.FormatReplies([]*node.Op{&op}), op.Reply.Ticket, op.Reply.Ahead)
		if l := op.Reply.Listing; l != nil {
			got += fmt.Sprintf(" %d readers %v", len(l.Readers), l.Waiters)
		}
		if (err != nil) != (test.want == "") || err == nil && (got != test.want || rest != next) {
			t.Errorf("%q: got %q, %v with %q unread; want %q", test.answer, got, err, rest, test.want)
		}
	}
}

func TestReadMessageReturnsOnlyPayloads(t *testing.T) {
	for answer, want := range map[string]string{
		"*3\r\n+message\r\n+c\r\n+c.1\r\n":                "c.1 <nil>",
		">3\r\n" + bulk("message") + bulk("c") + "+x\r\n": "x <nil>",
		">3\r\n+subscribe\r\n+c\r\n:1\r\n":                " <nil>",
		">2\r\n+invalidate\r\n*1\r\n+message\r\n":         " <nil>",
		":0\r\n":         " <nil>",
		"-NOPERM no\r\n": " NOPERM no",
	} {
		var r respReader
		r.Reset(strings.NewReader(answer))
		if id, err := r.readMessage(); fmt.Sprint(id, " ", err) != want || r.Buffered() > 0 {
			t.Errorf("%q: got %q, %v with %d bytes unread; want %q", answer, id, err, r.Buffered(), want)
		}
	}
}

func FuzzFairReplies(f *testing.F) {
	for _, text := range []string{"*3\r\n:7\r\n:2\r\n:1\r\n", "*2\r\n:7\r\n:0\r\n_\r\n", ">3\r\n+message\r\n+c\r\n+c.1\r\n", bulk(stored.ReadersHeader+"9\n9 a\n") + ":4\r\n_\r\n:-2\r\n"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, op := range []node.Op{queuedOp, sharedOp, renewOp, listingOp} {
			_, err := readFairReply(&op, text)
			r := op.Reply
			if err == nil && (r.Vote == quorum.Pending || r.Vote == quorum.Unknown && r.Err == nil || r.Ticket < 0 || r.Ahead < 0 || r.Ahead > node.MaxWaiters) {
				t.Errorf("%v: invalid reply %+v", op.Kind, r)
			}
			if op.Shared && r.Vote == quorum.Granted && (r.Fence != 0 || !strings.Contains(text, "1\r\n")) {
				t.Errorf("%v: got a grant: %+v", op.Kind, r)
			}
		}
		var r respReader
		r.Reset(strings.NewReader(text))
		if id, _ := r.readMessage(); id != "" && !strings.Contains(text, "message") {
			t.Errorf("got payload %q without a message", id)
		}
	})
}
