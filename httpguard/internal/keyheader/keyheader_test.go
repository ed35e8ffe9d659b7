package keyheader

import (
	"strings"
	"testing"
)

func TestParseKeyFollowsDraft(t *testing.T) {
	for _, c := range []struct {
		lines []string
		want  string // empty if the key is invalid
		loose bool   // valid only without StrictSyntax
	}{
		{[]string{`"8e03978e-40d5"`}, "8e03978e-40d5", false},
		{[]string{`8e03978e-40d5`}, "8e03978e-40d5", true},
		{[]string{"\t \"a b\" "}, "a b", false},
		{[]string{`"a\"b\\c"`}, `a"b\c`, false},
		{[]string{`"a;b,c"`}, "a;b,c", false},
		{[]string{`:a=b/c+d%e~`}, ":a=b/c+d%e~", true},
		{[]string{`"` + strings.Repeat(`\"`, 255) + `"`}, strings.Repeat(`"`, 255), false},
		{nil, "", false},
		{[]string{"a", "a"}, "", false},
		{[]string{""}, "", false},
		{[]string{`""`}, "", false},
		{[]string{`"`}, "", false},
		{[]string{`"a`}, "", false},
		{[]string{`"a\"`}, "", false},
		{[]string{`"a\n"`}, "", false},
		{[]string{`"a"b`}, "", false},
		{[]string{`"a" `}, "a", false},
		{[]string{`"a";p=1`}, "a", false},
		{[]string{`"a;b";v;w=?1; *x=-1.5;y="\"; ";z=:YQ==:;t=a/b;d=@-1;u=%"f%c3%bc"`}, "a;b", false},
		{[]string{`"a";P=1`}, "", false},
		{[]string{`"a";p=`}, "", false},
		{[]string{`"a";p="`}, "", false},
		{[]string{`"a";`}, "", false},
		{[]string{`"a" ;p=1`}, "", false},
		{[]string{`"a";p=1, "b"`}, "", false},
		{[]string{`"a";p=1,"b";p=1`}, "", false},
		{[]string{`"";p=1`}, "", false},
		{[]string{`"a", "b"`}, "", false},
		{[]string{`a,b`}, "", false},
		{[]string{`a;p=1`}, "a", true},
		{[]string{`a;p=1,b`}, "", false},
		{[]string{`;p=1`}, "", false},
		{[]string{`a b`}, "", false},
		{[]string{`a"`}, "", false},
		{[]string{"a\x7f"}, "", false},
		{[]string{"\"a\x00\""}, "", false},
		{[]string{`"ä"`}, "", false},
		{[]string{`ä`}, "", false},
		{[]string{strings.Repeat("k", 256)}, "", false},
	} {
		for _, strict := range []bool{false, true} {
			want := c.want
			if strict && c.loose {
				want = ""
			}
			got, err := Parse(c.lines, strict)
			if got != want || (err == nil) != (want != "") {
				t.Errorf("%q, strict %t: %q, %v; want %q", c.lines, strict, got, err, want)
			}
		}
	}
}

// FuzzParseKey checks that every accepted key is valid in a record and parses
// to the same value when quoted.
func FuzzParseKey(f *testing.F) {
	f.Add(`"a\"b"`)
	f.Add(`abc`)
	f.Add(`"a";p=1`)
	f.Fuzz(func(t *testing.T, line string) {
		key, err := Parse([]string{line}, false)
		if err != nil {
			return
		}
		if len(key) == 0 || len(key) > 255 || strings.ContainsFunc(key, func(c rune) bool { return c < ' ' || c > '~' }) {
			t.Errorf("%q parsed as invalid key %q", line, key)
		}
		quoted := `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(key) + `"`
		if again, err := Parse([]string{quoted}, true); again != key || err != nil {
			t.Errorf("%q in quotes is %q, %v", key, again, err)
		}
	})
}

func TestParseKeyNamesInvalidCharacter(t *testing.T) {
	for text, want := range map[string]string{
		`é`:       `character 'é' at offset 0 is not printable ASCII`,
		`"a€"`:    `character '€' at offset 2 is not printable ASCII`,
		"a\xe9":   `byte 0xe9 at offset 1 is not printable ASCII`, // é in Latin-1, as browsers send it
		"a\u200b": `character '\u200b' at offset 1 is not printable ASCII`,
		`a b`:     `character ' ' at offset 1 is not allowed in an unquoted key`,
	} {
		if _, err := Parse([]string{text}, false); err == nil || err.Error() != want {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}
