package redisreply_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/redisreply"
)

func TestCheckLimitsRepliesHoweverTheyAreSplit(t *testing.T) {
	const maxBytes = 100_000
	for _, test := range []struct{ reply, cause string }{
		{"*2097152\r\n", ""},
		{"%1048576\r\n", ""},
		{"*-1\r\n$-1\r\n$0\r\n\r\n_\r\n:2000000000\r\n\n", ""},
		{"$14\r\n\n*2000000000\r\n\r\n", ""}, // a string's contents declare nothing
		{"*2097153\r\n", "elements"},
		{"~2097153\r\n", "elements"},
		{">2097153\r\n", "elements"},
		{"%1048577\r\n", "elements"},
		{"|1048577\r\n", "elements"},
		{"*+" + strings.Repeat("0", 5000) + "2097153\r\n", "elements"},
		{strings.Repeat("*60000\r\n", 35), "elements"},
		{"*2097152\r\n*-1\r\n*1\r\n", "elements"},
		{"$-01\r\n*2097153\r\n", "elements"},
		{"$-0\r\n\r\n*2097153\r\n", "elements"},
		{"$1\r\nabc*2097153\r\n", "elements"}, // go-redis does not check a string's CRLF
		{"%9223372036854775807\r\n", "rejected"},
		{"$9223372036854775807\r\n", "rejected"},
		{"$100000\r\n", "100000 bytes"},
		{"=100000\r\n", "100000 bytes"},
		{"!100000\r\n", "100000 bytes"},
		{strings.Repeat("+OK\r\n", 20_001), "100000 bytes"},
		{"(" + strings.Repeat("9", redisreply.MaxLine), "a line"},
		{"*99999999999999999999\r\n", "invalid length"},
		{"*-2\r\n", "invalid length"},
		{"$?\r\n", "invalid length"},
		{"$1\n", "invalid length"},
	} {
		for _, size := range []int{1, 7, len(test.reply)} {
			c := redisreply.Checker{MaxBytes: maxBytes}
			var err error
			for part := range slices.Chunk([]byte(test.reply), size) {
				err = c.Check(part)
			}
			ok := err == nil
			if test.cause != "" {
				ok = errors.Is(err, redisreply.ErrRejected) && strings.Contains(err.Error(), test.cause)
			}
			if !ok {
				t.Errorf("%.40q in parts of %d: got %v, want cause %q", test.reply, size, err, test.cause)
			}
		}
	}
}

func TestResetRenewsLimitsButKeepsError(t *testing.T) {
	c := redisreply.Checker{MaxBytes: 15}
	reply := []byte("*2000000\r\n")
	for range 3 {
		c.Reset()
		if err := c.Check(reply); err != nil {
			t.Fatal(err)
		}
	}
	c.Check(reply)
	c.Reset()
	if err := c.Check([]byte("+OK\r\n")); !errors.Is(err, redisreply.ErrRejected) {
		t.Errorf("after an error: got %v", err)
	}
}
