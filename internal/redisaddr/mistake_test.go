package redisaddr

import (
	"errors"
	"strings"
	"testing"
)

func TestParseNamesCommonMistakes(t *testing.T) {
	for want, lists := range map[string][]string{
		"missing host":         {":7001", "a:7001,7002", "a:1 :2", "redis://:secret@a:1,2"},
		"missing port":         {"secret", "10.0.0.1", "[::1]", "a:1,b-2.example", "a b", `["a"]`},
		"YAML":                 {"- a:1\n- b:2", "---\n- a:1", `- "redis://:secret@a"`, "nodes:\n  - a:1", "[a:1, b:2]", "[a:1]"},
		"unexpanded variable":  {"$secret", "a:1,${A}", "$(A)", "%A%", "${A}:1", "a:$P", "redis://:secret@${A}:1", `["${A}"]`},
		"no-break space":       {"a:1\u00a0b:2", "a:1,\u202fb:2", "redis://:secret@a:1\u00a0redis://:secret@b:2"},
		"option needs a URL":   {"a:7003/2", "[::1]:1/0", "a:1?password=secret"},
		"password needs a URL": {"u:secret@localhost", ":1$secret@a:1", "a:1,u:secret@b:2"},
		"needs brackets":       {"::1", "::1:6379", "a:1,fe80::1%eth0"},
		"curly quotation":      {"“a:1,b:2”", "‘redis://:secret@a?db=1’", "redis://a:1”", "[“a:1”]"},
		"variable's name":      {"REDLOCK_NODES=a:1", `export REDLOCK_NODES="redis://:secret@a"`},
		"the units are":        {"redis://a?dial_timeout=3sec"},

		// A password is not the cause, whatever it contains.
		"unsupported scheme": {"db:1:2", "http://:$secret\u00a0“@a", "a:1,password=$secret"},
		"socket path":        {"unix:"},
		"URL option":         {"UNIX:///$a?x=1"},
		"invalid port":       {"redis://:$secret@a:x", "redis://:$secret", "redis://u:a$secret", "redis://a:x?master_name=m&password=@${secret}\u00a0x"},
	} {
		for _, list := range lists {
			_, err := Parse(list)
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
				t.Errorf("Parse(%q) = %v, want %q and no password", list, err, want)
			}
		}
	}
	if _, err := Parse(":7001"); !errors.Is(err, ErrScheme) {
		t.Errorf("got %v, want a match for ErrScheme", err)
	}
}

func TestParseKeepsPasswordThatResemblesMistake(t *testing.T) {
	addrs, err := Parse("redis://:$(A)$B@a?master_name=m&password=${B}\u00a0x")
	if err != nil || addrs[0].Sentinel.SentinelPassword != "$(A)$B" || addrs[0].Sentinel.Password != "${B}\u00a0x" {
		t.Errorf("got %+v, %v", addrs, err)
	}
}
