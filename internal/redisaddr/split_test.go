package redisaddr

import (
	"strings"
	"testing"
)

var listFormats = map[string]string{
	"a:1;b:2 ; [::1]:3;":                 "redis://a:1|redis://b:2|redis://[::1]:3",
	"[::1]:6379;[::2]:6379":              "redis://[::1]:6379|redis://[::2]:6379",
	"redis://:p;;q:1;'@a;redis://:;@b":   "redis://:p;;q:1;'@a|redis://:;@b",
	"redis://:%23%5B%22@a # east":        "redis://:%23%5B%22@a",
	"unix:///a;b;redis://c?db=1;unix:/d": "unix:///a;b|redis://c?db=1|unix:/d",
	"unix:///a # local":                  "unix:///a",
	"# x\ra:1\r# y\rb:2":                 "redis://a:1|redis://b:2",
	"a:1, # ops@x, 12:30\nb:2\t#west":    "redis://a:1|redis://b:2",
	"a:1,\r\n #redis://:p@b,\r\nc:3":     "redis://a:1|redis://c:3",
	`["[::1]:1","redis:\/\/:p;,q@b"]`:    "redis://[::1]:1|redis://:p;,q@b",
	"\ufeff# x\n[\n\"a:1\" # y\n]\n":     "redis://a:1",

	`redis://a?master_name=m&password=["';redis://b`: "redis+sentinel://a:26379?master_name=m&password=%5B%22%27|redis://b",
}

func TestParseAcceptsListFormats(t *testing.T) {
	for list, want := range listFormats {
		if urls, err := URLs(list); err != nil || strings.Join(urls, "|") != want {
			t.Errorf("URLs(%q) = %q, %v; want %q", list, urls, err, want)
		}
	}
}

var listErrors = map[string]string{
	"redis://:secret@a;b:2":      "full URL",
	"redis://a?db=1;b:2":         "full URL",
	"# redis://:secret@a":        "only comments",
	"a:1#secret":                 "space before a comment",
	"// secret\na:1":             "starts with #",
	"a:1 # east b:2 # west":      "contains an address",
	"a:1\nredis://u:1 #secret@b": "line 2: # may be part of a password",
	"redis://u:1#secret@b":       "percent-encoded",
	"unix:///my #1/secret":       "socket path",
	`["redis://:secret@a"`:       "missing ]",
	"[::1:6379":                  "missing ]",
	`["redis://:secret@a",]`:     "at byte 22",
	`["redis://:"secret@a"]`:     "malformed JSON",
	`["a:1"] secret`:             "malformed JSON",
	`['redis://:secret@a']`:      "double quotes",
	"[a:1,b:2]":                  "double quotes",
	`[{"secret":1}]`:             "not a string",
	"redis://\u00a0,redis://b":   "no-break space",
	"```\na:1\n```":              "quotation mark",
	"[]":                         "empty JSON array",
	`{"nodes":["secret:1"]}`:     "not an object",
	`a:1,["secret:1"]`:           "whole list",
	`["rediss://a","b:2"]`:       "full URL",

	"redis://a?master_name=m&password=x #secret": "part of a password",
	"redis://a?master_name=m&password=secret;":   "%3B",
}

func TestParseNamesFixForListFormats(t *testing.T) {
	for list, want := range listErrors {
		_, err := Parse(list)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("Parse(%q) = %v, want %q and no password", list, err, want)
		}
	}
}

func TestURLsLimitsNodes(t *testing.T) {
	for entry, limit := range map[string]int{"a:1,": 15, "redis://:p@a;": 15, "a:1 # x\n": 15, "redis://a?shards=3 ": 5} {
		if addrs, err := URLs(strings.Repeat(entry, limit)); err != nil || len(addrs) != limit {
			t.Errorf("%d times %q: got %d addresses, %v", limit, entry, len(addrs), err)
		}
		for _, n := range []int{limit + 1, 3600} {
			if _, err := URLs(strings.Repeat(entry, n)); err == nil || !strings.Contains(err.Error(), "need 1 to 15") {
				t.Errorf("%d times %q: got %v, want the limit", n, entry, err)
			}
		}
	}
}

// A parser that scans the rest of the list for each entry allocates for every
// separator that it finds again.
func TestParseAllocatesLinearly(t *testing.T) {
	const n = 1000
	list := strings.Repeat("a:1,", n)
	if allocs := testing.AllocsPerRun(1, func() { readList(list) }); allocs > 20*n {
		t.Errorf("%v allocations for %d entries", allocs, n)
	}
}
