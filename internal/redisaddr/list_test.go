package redisaddr

import (
	"net/url"
	"strings"
	"testing"
)

func TestParseNormalizesLists(t *testing.T) {
	for list, want := range map[string]string{
		"a:1, b:2 redis:3\t[::1]:4":                "redis://a:1|redis://b:2|redis://redis:3|redis://[::1]:4",
		"\ufeffVALKEY://a\r\n\r\nvalkeys://b\r\n":  "redis://a|rediss://b",
		"[fe80::1%eth0]:1":                         "redis://[fe80::1%25eth0]:1",
		"redis://a,b:2,":                           "redis://a|redis://b:2",
		",redis://a":                               "redis://a",
		"a:1,redis://:p,,q:1,@r,@b , redis://:s@c": "redis://a:1|redis://:p,,q:1,@r,@b|redis://:s@c",
		"unix:///my dir/a,b:1 unix:/c":             "unix:///my dir/a,b:1|unix:/c",
		"redis://a?client_name=x,y:1,redis://b":    "redis://a?client_name=x,y:1|redis://b",
	} {
		if urls, err := URLs(list); err != nil || strings.Join(urls, "|") != want {
			t.Errorf("URLs(%q) = %q, %v; want %q", list, urls, err, want)
		}
	}
}

func TestParseRejectsEmptyEntries(t *testing.T) {
	for _, list := range []string{"", " \n", ",", "a:1,,b:2", "a:1, \n,b:2", "a:1,,", ",,a:1", ",a:1,", ";", "a:1;;b:2", "a:1,;b:2", ";a:1;", `["a:1",""]`, `["a:1",null]`, "unix:///a,,unix:///b"} {
		if urls, err := URLs("c:3", list); err == nil {
			t.Errorf("%q: got %q, want an error", list, urls)
		}
	}
}

func TestParseNamesCause(t *testing.T) {
	for list, want := range map[string]string{
		"secret":                               "missing port",
		"http://:secret@a":                     "scheme",
		`"redis://:secret@a"`:                  "quotation mark",
		"compose":                              "run and drill",
		"a:1,spawn:3":                          "node set",
		"a:65536":                              "invalid port",
		"redis://:secret@a:x":                  "invalid port",
		"redis://:secret@":                     "missing host",
		"redis://a;b":                          "missing port",
		"redis://:secret@a/x":                  "database number",
		"redis://:secret@a?ssl_cert_reqs=none": `option "ssl_cert_reqs"`,
		"redis://a?secret":                     "unsupported URL option",
		"redis://a?dial_timeout=secret":        "dial_timeout",
		"redis://u:1/secret@a":                 "percent-encoded",
		"redis://u:1 secret:2 @a":              "percent-encoded",
		"redis://u:1?secret;@a":                "percent-encoded",
		"redis://:secret@a:1,b:2":              "full URL",
		"rediss://a:1,b:2":                     "full URL",
		"redis://a:1/2,b:2":                    "full URL",
	} {
		_, err := Parse(list)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("Parse(%q) = %v, want %q and no password", list, err, want)
		}
	}
}

func FuzzParsePassword(f *testing.F) {
	for _, seed := range []string{"", ",a:1,", "1/", "1?", "%", " ", "@a,redis://", ";", ";a:1;", "@a;redis://", "#", "1 #", "\n#", "[", `["`, `"]`, "'"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		password := text + "secret"
		if _, err := Parse("redis://u:" + password + "@a"); err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("error contains the password: %v", err)
		}
		u := url.URL{Scheme: "redis", User: url.UserPassword("u", password), Host: "a"}
		addrs, err := Parse(u.String() + ",redis://b")
		if err != nil || len(addrs) != 2 || addrs[0].Options.Password != password {
			t.Errorf("Parse(%q) = %v, %v", &u, addrs, err)
		}
	})
}
