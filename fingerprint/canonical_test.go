package fingerprint_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/big"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/fingerprint"
)

// canonical returns the canonical form of text, using the default limits.
func canonical(t *testing.T, text string) string {
	t.Helper()
	out, err := fingerprint.Canonical(nil, []byte(text), fingerprint.Limits{})
	if err != nil {
		t.Fatalf("%.100q: %v", text, err)
	}
	return string(out)
}

func TestCanonicalForm(t *testing.T) {
	for in, want := range map[string]string{
		" null\n":                                `null`,
		"\ttrue\r":                               `true`,
		"false":                                  `false`,
		"[ ]":                                    `[]`,
		"{ }":                                    `{}`,
		"\ufeff{\"\ufeff\": 1}":                  "{\"\ufeff\":1}", // U+FEFF is preserved inside a string
		"[1 , [ ] , { } , 2]":                    `[1,[],{},2]`,    // elements keep their order
		"{\"quantity\": 1,\n \"productId\": 42}": `{"productId":42,"quantity":1}`,
		`{"b":{"z":1,"y":[{"d":1,"c":2}]},"a":null}`:         `{"a":null,"b":{"y":[{"c":2,"d":1}],"z":1}}`,
		`{"aa":1,"a":2,"":3,"A":4,"b":5}`:                    `{"":3,"A":4,"a":2,"aa":1,"b":5}`,
		`"\u0041\/\u00e9\u20AC\ud83d\uDE00"`:                 `"A/é€😀"`,
		`"\"\\\b\f\n\r\t\u0000\u001F\u007f"`:                 `"\"\\\b\f\n\r\t\u0000\u001f` + "\x7f" + `"`,
		`"\u0022\u005c\u0008\u000C\u000a\u000D\u0009"`:       `"\"\\\b\f\n\r\t"`,
		"\"é\u2028<>&\uFFFD\uFFFF\"":                         "\"é\u2028<>&\uFFFD\uFFFF\"",
		`{"\u006eame":1,"a\"b":2,"a#b":3}`:                   `{"a\"b":2,"a#b":3,"name":1}`, // sorted by unescaped name
		`{"\uffff":1,"😀":2,"\ue000":3,"\ud7ff":4,"z":5}`:     "{\"z\":5,\"\uD7FF\":4,\"😀\":2,\"\uE000\":3,\"\uFFFF\":1}",
		`{"😁":1,"😀b":2,"😀":3,"é":4,"e\u0301":5,"\uE000x":6}`: "{\"e\u0301\":5,\"é\":4,\"😀\":3,\"😀b\":2,\"😁\":1,\"\uE000x\":6}",
	} {
		if got := canonical(t, in); got != want {
			t.Errorf("%s: got %s, want %s", in, got, want)
		}
	}
}

func TestCanonicalAppends(t *testing.T) {
	out, err := fingerprint.Canonical([]byte("before "), []byte(`{"b":[2,1],"a":1}`), fingerprint.Limits{})
	if want := `before {"a":1,"b":[2,1]}`; err != nil || string(out) != want {
		t.Errorf("got %s, %v, want %s", out, err, want)
	}
}

func TestCanonicalDoesNotModifyInput(t *testing.T) {
	in := []byte(`{"b": "\u0041", "a": 1.50}`)
	before := bytes.Clone(in)
	if _, err := fingerprint.Canonical(nil, in, fingerprint.Limits{}); err != nil || !bytes.Equal(in, before) {
		t.Errorf("error %v; input was %s, is now %s", err, before, in)
	}
}

// Each error must report the offset of the invalid byte and wrap the right
// sentinel.
func TestCanonicalRejectsInvalidOrAmbiguousInput(t *testing.T) {
	for _, c := range []struct {
		in     string
		offset int
		err    error
	}{
		{"", 0, fingerprint.ErrSyntax},
		{"  ", 2, fingerprint.ErrSyntax},
		{"\ufeff\ufeff{}", 3, fingerprint.ErrSyntax}, // only one byte order mark is skipped
		{" \ufeff{}", 1, fingerprint.ErrSyntax},
		{"\ufeff", 3, fingerprint.ErrSyntax},
		{"\xff\xfe{\x00}\x00", 0, fingerprint.ErrSyntax}, // UTF-16
		{"\xfe\xff\x00{\x00}", 0, fingerprint.ErrSyntax},
		{"nul", 3, fingerprint.ErrSyntax},
		{"nulL", 3, fingerprint.ErrSyntax},
		{"True", 0, fingerprint.ErrSyntax},
		{"NaN", 0, fingerprint.ErrSyntax},
		{"Infinity", 0, fingerprint.ErrSyntax},
		{"{} {}", 3, fingerprint.ErrSyntax},
		{"1\x00", 1, fingerprint.ErrSyntax},
		{"\x00", 0, fingerprint.ErrSyntax},
		{"1 // one", 2, fingerprint.ErrSyntax},
		{"'a'", 0, fingerprint.ErrSyntax},
		{"[1,]", 3, fingerprint.ErrSyntax},
		{"[,1]", 1, fingerprint.ErrSyntax},
		{"[1 2]", 3, fingerprint.ErrSyntax},
		{"[1", 2, fingerprint.ErrSyntax},
		{"[1}", 2, fingerprint.ErrSyntax},
		{"[\v1]", 1, fingerprint.ErrSyntax},
		{"[\u00a01]", 1, fingerprint.ErrSyntax},
		{`{"a":1,}`, 7, fingerprint.ErrSyntax},
		{`{,"a":1}`, 1, fingerprint.ErrSyntax},
		{`{a:1}`, 1, fingerprint.ErrSyntax},
		{`{"a" 1}`, 5, fingerprint.ErrSyntax},
		{`{"a":}`, 5, fingerprint.ErrSyntax},
		{`{"a":1]`, 6, fingerprint.ErrSyntax},
		{`{"a":1`, 6, fingerprint.ErrSyntax},
		{`{"a":1 "b":2}`, 7, fingerprint.ErrSyntax},
		{`"a`, 2, fingerprint.ErrSyntax},
		{`"a\`, 3, fingerprint.ErrSyntax},
		{"\"a\nb\"", 2, fingerprint.ErrSyntax},
		{"\"a\x00b\"", 2, fingerprint.ErrSyntax},
		{"\"a\\\nb\"", 3, fingerprint.ErrSyntax},
		{`"ab\x41"`, 3, fingerprint.ErrSyntax},
		{`"\'"`, 1, fingerprint.ErrSyntax},
		{`"\u12"`, 1, fingerprint.ErrSyntax},
		{`"\u12G4"`, 1, fingerprint.ErrSyntax},
		{`"\U0041"`, 1, fingerprint.ErrSyntax},
		{`"\u+041"`, 1, fingerprint.ErrSyntax},
		{"01", 0, fingerprint.ErrSyntax},
		{"-01", 1, fingerprint.ErrSyntax},
		{"00", 0, fingerprint.ErrSyntax},
		{"+1", 0, fingerprint.ErrSyntax},
		{".5", 0, fingerprint.ErrSyntax},
		{"5.", 2, fingerprint.ErrSyntax},
		{"-", 1, fingerprint.ErrSyntax},
		{"--1", 1, fingerprint.ErrSyntax},
		{"1e", 2, fingerprint.ErrSyntax},
		{"1e+", 3, fingerprint.ErrSyntax},
		{"1e-+1", 3, fingerprint.ErrSyntax},
		{"1.e1", 2, fingerprint.ErrSyntax},
		{"0x10", 1, fingerprint.ErrSyntax},
		{"1_000", 1, fingerprint.ErrSyntax},
		{"1.2.3", 3, fingerprint.ErrSyntax},
		{`{"a":1,"b":2,"a":1}`, 13, fingerprint.ErrDuplicate}, // even with equal values
		{`{"a":1,"\u0061":2}`, 7, fingerprint.ErrDuplicate},
		{`{"b":1,"a":[{"c":1,"d":2,"c":3}]}`, 25, fingerprint.ErrDuplicate},
		{`{"":1,"":2}`, 6, fingerprint.ErrDuplicate},
		{"\"a\xff\"", 2, fingerprint.ErrUnicode},
		{"\"\xc0\xaf\"", 1, fingerprint.ErrUnicode},         // overlong encoding of /
		{"\"\xed\xa0\x80\"", 1, fingerprint.ErrUnicode},     // a surrogate in UTF-8
		{"\"\xf4\x90\x80\x80\"", 1, fingerprint.ErrUnicode}, // beyond U+10FFFF
		{"\"ok\uFFFD\xe2\x82\"", 6, fingerprint.ErrUnicode}, // truncated sequence
		{"{\"\x80\":1}", 2, fingerprint.ErrUnicode},
		{`"\ud83d"`, 1, fingerprint.ErrUnicode},
		{`"a\ude00"`, 2, fingerprint.ErrUnicode},
		{`"\ude00\ud83d"`, 1, fingerprint.ErrUnicode}, // reversed surrogate pair
		{`"\ud83d\ud83d"`, 1, fingerprint.ErrUnicode},
		{`"\ud83dx\ude00"`, 1, fingerprint.ErrUnicode},
		{`"\ud83d\u0041"`, 1, fingerprint.ErrUnicode},
		{`"\ud83d\n"`, 1, fingerprint.ErrUnicode},
		{`"\ud83d__de00"`, 1, fingerprint.ErrUnicode},
		{`"\ud83d\nude00"`, 1, fingerprint.ErrUnicode},
		{`"\ud83d\ude0"`, 1, fingerprint.ErrUnicode},
		{`{"\ud800":1,"\ud801":2}`, 2, fingerprint.ErrUnicode},
		{"\xff", 0, fingerprint.ErrSyntax}, // outside of strings
	} {
		out, err := fingerprint.Canonical(nil, []byte(c.in), fingerprint.Limits{})
		var inputErr *fingerprint.InputError
		if !errors.As(err, &inputErr) || !errors.Is(err, c.err) || inputErr.Offset != c.offset {
			t.Errorf("%q: got %s, %v, want %v at %d", c.in, out, err, c.err, c.offset)
			continue
		}
		if out != nil {
			t.Errorf("%q: got output %q with an error, want nil", c.in, out)
		}
	}
}

func TestErrorsDescribeExpectedInput(t *testing.T) {
	for in, want := range map[string]string{
		`{"a":1,"a":2}`: "offset 7: duplicate name: want unique member names",
		`{"a" 1}`:       `offset 5: invalid JSON: want : after a name, got '1'`,
		`[1`:            `offset 2: invalid JSON: want , or ] after an element, got end of input`,
		"\xff":          `offset 0: invalid JSON: want a value, got invalid UTF-8`,
		`["\ud83d"]`:    `offset 2: invalid Unicode: want a high surrogate followed by a low surrogate`,
	} {
		if _, err := fingerprint.Canonical(nil, []byte(in), fingerprint.Limits{}); err == nil || err.Error() != want {
			t.Errorf("%q: got %v, want %s", in, err, want)
		}
	}
}

// Errors may be logged or shown to clients, so they must not include long or
// secret input.
func TestErrorsDoNotQuoteInput(t *testing.T) {
	secret := strings.Repeat("4111111111111111", 1000)
	for _, in := range []string{
		`{"` + secret + `":1,"` + secret + `":2}`,
		`["` + secret + `" 1]`,
		`["` + secret + `\q"]`,
		secret + `x`,
		`1e` + secret,
		`"` + secret,
	} {
		_, err := fingerprint.Canonical(nil, []byte(in), fingerprint.Limits{})
		if err == nil || len(err.Error()) > 150 || strings.Contains(err.Error(), secret[:16]) {
			t.Errorf("%.20q…: %v", in, err)
		}
	}
}

func TestCanonicalRejectsOversizedInputWithoutParsing(t *testing.T) {
	for _, limit := range []int{0, 10} {
		size := limit
		if limit == 0 {
			size = 1 << 20
		}
		fits := []byte(`"` + strings.Repeat("a", size-2) + `"`)
		if _, err := fingerprint.Canonical(nil, fits, fingerprint.Limits{Bytes: limit}); err != nil {
			t.Errorf("%d bytes under a limit of %d: %v", len(fits), limit, err)
		}
		over := bytes.Repeat([]byte{0xff}, size+1)
		_, err := fingerprint.Canonical(nil, over, fingerprint.Limits{Bytes: limit})
		var inputErr *fingerprint.InputError
		if !errors.As(err, &inputErr) || !errors.Is(err, fingerprint.ErrTooLarge) || inputErr.Offset != size {
			t.Errorf("%d bytes under a limit of %d: %v", len(over), limit, err)
		}
	}
}

func TestCanonicalRejectsDeepNesting(t *testing.T) {
	nest := func(levels int) string {
		return strings.Repeat(`[{"a":`, levels/2) + strings.Repeat("[", levels%2) +
			strings.Repeat("]", levels%2) + strings.Repeat("}]", levels/2)
	}
	for _, c := range []struct {
		in    string
		depth int
		err   error
	}{
		{strings.Repeat("[", 64) + strings.Repeat("]", 64), 0, nil},
		{strings.Repeat("[", 65) + strings.Repeat("]", 65), 0, fingerprint.ErrTooDeep},
		{nest(3), 3, nil},
		{nest(5), 4, fingerprint.ErrTooDeep},
		{`{"a":{"a":{}}}`, 3, nil},
		{`{"a":{"a":{}}}`, 2, fingerprint.ErrTooDeep},
		{"[]", 1, nil},
		{"[[]]", 1, fingerprint.ErrTooDeep},
		{"[" + strings.Repeat("[],{},", 100) + "[]]", 2, nil}, // siblings do not add depth
		{strings.Repeat("[", 1000) + strings.Repeat("]", 1000), 1000, nil},
		{strings.Repeat("[", 5_000_000), 1000, fingerprint.ErrTooDeep},
		{strings.Repeat(`{"a":`, 1_000_000), 1000, fingerprint.ErrTooDeep},
	} {
		_, err := fingerprint.Canonical(nil, []byte(c.in), fingerprint.Limits{Bytes: 8 << 20, Depth: c.depth})
		if !errors.Is(err, c.err) {
			t.Errorf("%.20q…, %d bytes, depth %d: %v, want %v", c.in, len(c.in), c.depth, err, c.err)
		}
	}
	var inputErr *fingerprint.InputError
	if _, err := fingerprint.Canonical(nil, []byte(`[1,[[]]]`), fingerprint.Limits{Depth: 2}); !errors.As(err, &inputErr) || inputErr.Offset != 4 {
		t.Errorf("got %v, want an error at offset 4, the first bracket over the limit", err)
	}
}

func TestLimitsValidateNamesInvalidField(t *testing.T) {
	for field, limits := range map[string]fingerprint.Limits{
		"Limits.Bytes":         {Bytes: -1},
		"Limits.Depth":         {Depth: -1},
		"Limits.Depth is 1001": {Depth: 1001},
	} {
		err := limits.Validate()
		if err == nil || !strings.HasPrefix(err.Error(), field) {
			t.Errorf("%+v: got %v, want prefix %s", limits, err, field)
		}
		if _, err := fingerprint.Canonical(nil, []byte("1"), limits); err == nil {
			t.Errorf("Canonical accepted invalid limits %+v", limits)
		}
	}
	if err := (fingerprint.Limits{}).Validate(); err != nil {
		t.Error(err)
	}
}

func TestCanonicalFormDependsOnlyOnValue(t *testing.T) {
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(8785, seed))
		tree := randomTree(random, 4)
		a, b, c := respell(random, tree), respell(random, tree), respell(random, change(random, tree))
		if canonical(t, a) != canonical(t, b) {
			t.Fatalf("seed %d: %s\nand %s\nare equal, but canonicalize to %s\nand %s", seed, a, b, canonical(t, a), canonical(t, b))
		}
		if canonical(t, a) == canonical(t, c) {
			t.Fatalf("seed %d: %s\nand %s\ndiffer, but both canonicalize to %s", seed, a, c, canonical(t, a))
		}
	}
}

// sameValue reports whether two decoded JSON values are equal, comparing
// numbers numerically.
func sameValue(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		if !ok || len(a) != len(b) {
			return false
		}
		for name := range a {
			if other, there := b[name]; !there || !sameValue(a[name], other) {
				return false
			}
		}
		return true
	case []any:
		b, ok := b.([]any)
		if !ok || len(a) != len(b) {
			return false
		}
		for i := range a {
			if !sameValue(a[i], b[i]) {
				return false
			}
		}
		return true
	case json.Number:
		b, ok := b.(json.Number)
		return ok && sameNumber(string(a), string(b))
	}
	return reflect.DeepEqual(a, b)
}

func sameNumber(a, b string) bool {
	signA, digitsA, exponentA := parts(a)
	signB, digitsB, exponentB := parts(b)
	if digitsA == "0" || digitsB == "0" {
		return digitsA == digitsB
	}
	// Exponents can be too large for math/big, so scale by their difference. If
	// the difference exceeds the number of digits, the numbers cannot be equal.
	distance := exponentA - exponentB
	if max(distance, -distance) > int64(len(a)+len(b)) {
		return false
	}
	x, _ := new(big.Int).SetString(signA+digitsA, 10)
	y, _ := new(big.Int).SetString(signB+digitsB, 10)
	shift := new(big.Int).Exp(big.NewInt(10), big.NewInt(max(distance, -distance)), nil)
	if distance > 0 {
		x.Mul(x, shift)
	} else {
		y.Mul(y, shift)
	}
	return x.Cmp(y) == 0
}

// repeats reports whether any object in text, which must be valid JSON, has a
// duplicate name.
func repeats(text []byte) bool {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	var value func() bool
	value = func() (found bool) {
		opening, _ := d.Token()
		names := map[string]bool{}
		for opening == json.Delim('{') && d.More() {
			name, _ := d.Token()
			found = found || names[name.(string)]
			names[name.(string)] = true
			found = value() || found
		}
		for opening == json.Delim('[') && d.More() {
			found = value() || found
		}
		if _, ok := opening.(json.Delim); ok {
			d.Token()
		}
		return found
	}
	return value()
}

func FuzzCanonical(f *testing.F) {
	for _, text := range []string{
		`{"productId": "42", "quantity": 1, "addressVersion": "7", "couponId": null}`,
		`{"b":{"z":1,"y":[{"d":1,"c":2}]},"a":null}`,
		`[1, 1.0, 1e0, 100e-2, -0, 0.000001, 1e-7, 1e20, 1e21, 1234567890123456789]`,
		`[1e999999999, -1e-999999999, 1e999999999999999, 0e99999999999999999999]`,
		`1e1000000000000000`,
		`{"a":1,"\u0061":2}`,
		`"\ud83d\ude00 \ud83d"`,
		`{"\uffff":1,"😀":2,"\ue000":3,"\ud7ff":4,"z":5}`,
		`"\"\\\/\b\f\n\r\t\u0000\u001F"`,
		"\"\xff\xc0\xaf\xed\xa0\x80\"",
		"\ufeff{}",
		"1\x00",
		strings.Repeat("[", 100),
		strings.Repeat(`{"":`, 30) + "1" + strings.Repeat("}", 30),
	} {
		f.Add([]byte(text), uint64(1))
	}
	limits := fingerprint.Limits{Bytes: 1 << 16, Depth: 32}
	f.Fuzz(func(t *testing.T, text []byte, seed uint64) {
		out, err := fingerprint.Canonical(nil, text, limits)
		plain := bytes.TrimPrefix(text, []byte("\ufeff"))
		valid := json.Valid(plain)
		var inputErr *fingerprint.InputError
		switch {
		case err == nil:
		case !errors.As(err, &inputErr):
			t.Fatalf("%q: got %v, want an InputError", text, err)
		case inputErr.Offset < 0 || inputErr.Offset > len(text):
			t.Fatalf("%q: offset is outside the input: %v", text, err)
		case valid && errors.Is(err, fingerprint.ErrSyntax):
			t.Fatalf("%q: %v, but it is valid", text, err)
		case valid && errors.Is(err, fingerprint.ErrDuplicate) && !repeats(plain):
			t.Fatalf("%q: %v, but it has no duplicate names", text, err)
		case valid && errors.Is(err, fingerprint.ErrUnicode) && utf8.Valid(text) && !bytes.Contains(bytes.ToLower(text), []byte(`\ud`)):
			t.Fatalf("%q: %v, but it is valid Unicode", text, err)
		}
		if err != nil {
			return
		}
		if !valid || !utf8.Valid(text) || repeats(plain) {
			t.Fatalf("%q: accepted", text)
		}
		if len(out) > 6*len(text) {
			t.Fatalf("%q: %d bytes became %d", text, len(text), len(out))
		}
		tree := decode(t, plain)
		if !sameValue(tree, decode(t, out)) {
			t.Fatalf("%q: became %q", text, out)
		}
		if again := canonical(t, string(out)); again != string(out) {
			t.Fatalf("%q: first pass returned %q, second pass returned %q", text, out, again)
		}
		random := rand.New(rand.NewPCG(seed, 0))
		other := respell(random, tree)
		if len(other) < limits.Bytes && canonical(t, other) != string(out) {
			t.Fatalf("%q canonicalizes to %q, but the equivalent %q canonicalizes to %q", text, out, other, canonical(t, other))
		}
		changed := respell(random, change(random, tree))
		if len(changed) < limits.Bytes && canonical(t, changed) == string(out) {
			t.Fatalf("%q and %q differ, but both canonicalize to %q", text, changed, out)
		}
	})
}
