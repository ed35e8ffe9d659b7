package cli

import (
	"flag"
	"strings"
	"testing"
)

func TestPrefixFlagOverridesEnvironment(t *testing.T) {
	for _, test := range []struct {
		env, args string
		want      Prefix
	}{
		{"", "", Prefix{}},
		{"", "-prefix p:", Prefix{"p:", false}},
		{"lock:", "", Prefix{"lock:", true}},
		{"lock:", "-prefix p:", Prefix{"p:", false}},
		{"lock:", "-prefix lock:", Prefix{"lock:", false}},
		{"lock:", "-prefix=", Prefix{}},
		{" lock:\r", "", Prefix{" lock:\r", true}},
	} {
		t.Setenv(PrefixEnv, test.env)
		fs, text := flag.NewFlagSet("", flag.ContinueOnError), ""
		PrefixFlag(fs, &text)
		_, err := ParseFlags(fs, strings.Fields(test.args))
		if got := ParsedPrefix(fs); err != nil || got != test.want || text != got.Text {
			t.Errorf("environment %q, flags %q: got %v and %q, %v; want %v", test.env, test.args, got, text, err, test.want)
		}
	}
}

func TestPrefixWarnsOfUnintendedCharacters(t *testing.T) {
	for prefix, want := range map[Prefix]string{
		{"", false}:        "",
		{"lock:", true}:    "",
		{"{locks}:", true}: "",
		{`"a":b's:`, true}: "",
		{"my app:", true}:  "",
		{"clé:锁:🔒", false}: "",

		{"lock:\r", true}:       `prog: warning: prefix "lock:\r" from REDLOCK_PREFIX ends with a carriage return`,
		{"lock:\r", false}:      `prog: warning: prefix "lock:\r" from -prefix ends with a carriage return`,
		{"lock:\n", true}:       `"lock:\n" from REDLOCK_PREFIX starts or ends with white space`,
		{`"lock:"`, true}:       `prefix "\"lock:\"" from REDLOCK_PREFIX includes its quotation marks`,
		{`'a:' # b`, true}:      "quotation marks",
		{`""`, true}:            "quotation marks",
		{" lock:", true}:        `" lock:" from REDLOCK_PREFIX starts or ends with white space`,
		{" ", true}:             `" " from REDLOCK_PREFIX starts or ends with white space`,
		{"lock:\u00a0", true}:   `"lock:\u00a0" from REDLOCK_PREFIX starts or ends with white space`,
		{"\ufefflock:", true}:   `"\ufefflock:" from REDLOCK_PREFIX contains a control or invisible character`,
		{"lo\u200bck:", true}:   `"lo\u200bck:" from REDLOCK_PREFIX contains`,
		{"lock\u3164:", true}:   `"lock\u3164:" from REDLOCK_PREFIX contains`,
		{"lock:\ufe0f", true}:   `"lock:\ufe0f" from REDLOCK_PREFIX contains`,
		{"a\x1b[2J:", true}:     `"a\x1b..." from REDLOCK_PREFIX contains`,
		{"\xff\xfelock:", true}: `"\xff\xfelock:" from REDLOCK_PREFIX is not valid UTF-8`,
	} {
		var stdout, stderr strings.Builder
		prefix.Warn(Console{Program: "prog", Stdout: &stdout, Stderr: &stderr})
		if got := stderr.String(); !strings.Contains(got, want) || want == "" && got != "" || stdout.Len() > 0 {
			t.Errorf("%v: got %q and the output %q, want %q and no output", prefix, got, &stdout, want)
		}
	}
}

func TestCheckPrefixNamesOrigin(t *testing.T) {
	for _, test := range []struct {
		url           string
		prefix        Prefix
		start, advice string
	}{
		{"redis+cluster://h", Prefix{"lock:", false}, "flag -prefix: ", "as in -prefix '{locks}:'"},
		{"redis+cluster://h", Prefix{"lock:", true}, "REDLOCK_PREFIX: ", "as in REDLOCK_PREFIX='{locks}:'"},
		{"redis+cluster://h?shards=3", Prefix{"{l}:", false}, "flag -prefix: ", "remove the braces"},
		{"redis+cluster://h?shards=3", Prefix{"{l}:", true}, "REDLOCK_PREFIX: ", "remove the braces"},
	} {
		set, err := ParseNodes(test.url)
		if err != nil {
			t.Fatal(err)
		}
		if err := set.CheckPrefix(test.prefix); err == nil || !strings.HasPrefix(err.Error(), test.start) || !strings.Contains(err.Error(), test.advice) {
			t.Errorf("%s, %v: got %v, want %s…%s", test.url, test.prefix, err, test.start, test.advice)
		}
	}
}
