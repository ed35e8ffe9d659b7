package fingerprint_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/fingerprint"
)

// order is a request as a client might send it, and orderSame is its canonical
// form.
const (
	order     = `{"quantity": 1.0, "productId": "42", "couponId": null, "addressVersion": "7"}`
	orderSame = `{"addressVersion":"7","couponId":null,"productId":"42","quantity":1}`
)

func newScheme(t *testing.T, config fingerprint.Config) *fingerprint.Scheme {
	t.Helper()
	scheme, err := fingerprint.New(config)
	if err != nil {
		t.Fatal(err)
	}
	return scheme
}

// The expected hashes come from an independent implementation in another
// language. If they change, stored fingerprints no longer match.
func TestSumMatchesGoldenValues(t *testing.T) {
	plain := newScheme(t, fingerprint.Config{})
	second := newScheme(t, fingerprint.Config{Version: "orders-2"})
	keyed := newScheme(t, fingerprint.Config{Key: []byte("0123456789abcdef0123456789abcdef")})
	ofJSON := func(s *fingerprint.Scheme) fingerprint.Print {
		p, err := s.JSON([]byte(order))
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	for _, c := range []struct {
		of        string
		got, want fingerprint.Print
	}{
		{"nothing", plain.Sum(), "v1:b7d7d13d143ca4e14dba31cbe86cd0b4f2edaaf7ed0bba84c9cf54890d9b8ab9"},
		{"an empty part", plain.Sum(nil), "v1:74442291e36ef587f3aa5d6bfb23c704c29633f7a56f76530f91afe00ec55e17"},
		{"two parts", plain.Sum([]byte("a"), []byte("bc")), "v1:c8982b9e4b884cb31b6abd51be7ad2362b551183ecdd27e59a49be6503ddfedf"},
		{"the order", ofJSON(plain), "v1:c2e8625a2923d535cce6b1faed48b0c95d95be65bd9da97cc81a816ea071bd1a"},
		{"the order, in another version", ofJSON(second), "orders-2:ed26ffdc5ffb80bfec2c68da4170b2d7a8d187effa576d905e092c6f95585089"},
		{"the order, with a key", ofJSON(keyed), "v1:2c926eda53e1516916ec3f4436c51e15a934da8694344538cf5b2a9f0b24390d"},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %s, want %s", c.of, c.got, c.want)
		}
	}
}

func TestJSONIsTheSumOfTheCanonicalForm(t *testing.T) {
	scheme := newScheme(t, fingerprint.Config{})
	got, err := scheme.JSON([]byte(order))
	if want := scheme.Sum([]byte(orderSame)); err != nil || got != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}

// Orders that differ in any field have different fingerprints. Equivalent
// orders have the same fingerprint.
func TestJSONFingerprintCoversEveryField(t *testing.T) {
	scheme := newScheme(t, fingerprint.Config{})
	prints := map[fingerprint.Print]string{}
	for _, text := range []string{
		orderSame,
		`{"addressVersion":"7","couponId":null,"productId":"43","quantity":1}`,
		`{"addressVersion":"7","couponId":null,"productId":"42","quantity":2}`,
		`{"addressVersion":"8","couponId":null,"productId":"42","quantity":1}`,
		`{"addressVersion":"7","couponId":"","productId":"42","quantity":1}`,
		`{"addressVersion":"7","couponId":"null","productId":"42","quantity":1}`,
		`{"addressVersion":"7","productId":"42","quantity":1}`,
		`{"addressVersion":"7","couponId":null,"productId":42,"quantity":1}`,
		`{"addressVersion":"7","couponId":null,"productId":"42","quantity":"1"}`,
		`{"addressVersion":"7","couponId":null,"productid":"42","quantity":1}`,
		`[{"addressVersion":"7","couponId":null,"productId":"42","quantity":1}]`,
		`{"addressVersion":"7","couponId":null,"productId":"42","quantity":1.0000000000000000001}`,
	} {
		p, err := scheme.JSON([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if other, there := prints[p]; there {
			t.Errorf("%s and %s have the same fingerprint", text, other)
		}
		prints[p] = text
	}
	if p, err := scheme.JSON([]byte(order)); err != nil || prints[p] != orderSame {
		t.Errorf("%s: %s, %v, want the fingerprint of %s", order, p, err, orderSame)
	}
}

func TestJSONReturnsCanonicalErrors(t *testing.T) {
	scheme := newScheme(t, fingerprint.Config{Limits: fingerprint.Limits{Bytes: 20, Depth: 2}})
	for in, want := range map[string]error{
		`{"a":1,"a":1}`:         fingerprint.ErrDuplicate,
		`{"a":1`:                fingerprint.ErrSyntax,
		"\"\xff\"":              fingerprint.ErrUnicode,
		`1e1000000000000000`:    fingerprint.ErrRange,
		`[[[]]]`:                fingerprint.ErrTooDeep,
		`"more than 20 bytes "`: fingerprint.ErrTooLarge,
		``:                      fingerprint.ErrSyntax,
	} {
		if p, err := scheme.JSON([]byte(in)); p != "" || !errors.Is(err, want) {
			t.Errorf("%s: %q, %v, want %v", in, p, err, want)
		}
	}
}

func TestSumDependsOnPartBoundaries(t *testing.T) {
	scheme := newScheme(t, fingerprint.Config{})
	prints := map[fingerprint.Print]string{}
	for _, parts := range []string{"", "|", "||", "a", "a|", "|a", "a|bc", "ab|c", "abc", "abc|", "a|b|c"} {
		var split [][]byte
		if parts != "" {
			split = bytes.Split([]byte(parts), []byte("|"))
		}
		p := scheme.Sum(split...)
		if other, there := prints[p]; there {
			t.Errorf("%q and %q have the same fingerprint", parts, other)
		}
		prints[p] = parts
	}
}

func TestVersionIsHashedAndPrefixed(t *testing.T) {
	first, second := newScheme(t, fingerprint.Config{}).Sum([]byte("a")), newScheme(t, fingerprint.Config{Version: "v2"}).Sum([]byte("a"))
	if first.Equal(second) || first[3:] == second[3:] {
		t.Errorf("%s and %s: want different hashes", first, second)
	}
	if first.Version() != "v1" || second.Version() != "v2" || fingerprint.Print("").Version() != "" {
		t.Errorf("versions %q, %q and %q", first.Version(), second.Version(), fingerprint.Print("").Version())
	}
	// The version is length-prefixed too, so it cannot merge with the first
	// part.
	if a, b := newScheme(t, fingerprint.Config{Version: "v1a"}).Sum([]byte("b")), newScheme(t, fingerprint.Config{Version: "v1"}).Sum([]byte("ab")); a[4:] == b[3:] {
		t.Errorf("%s and %s: want different hashes", a, b)
	}
}

func TestSumDependsOnKey(t *testing.T) {
	key := bytes.Repeat([]byte("k"), 16)
	plain, keyed := newScheme(t, fingerprint.Config{}), newScheme(t, fingerprint.Config{Key: key})
	other := newScheme(t, fingerprint.Config{Key: bytes.Repeat([]byte("l"), 16)})
	a, b, c := plain.Sum([]byte("a")), keyed.Sum([]byte("a")), other.Sum([]byte("a"))
	if a == b || b == c || a == c {
		t.Errorf("got %s (no key), %s (first key), %s (second key); want all different", a, b, c)
	}
	key[0] = 'x'
	if now := keyed.Sum([]byte("a")); now != b {
		t.Errorf("modifying the caller's key slice changed the fingerprint to %s", now)
	}
}

func TestEqualRequiresExactMatch(t *testing.T) {
	scheme := newScheme(t, fingerprint.Config{})
	p := scheme.Sum([]byte("a"))
	if !p.Equal(scheme.Sum([]byte("a"))) {
		t.Error("not equal to itself")
	}
	for i := range p {
		q := []byte(p)
		q[i]++
		if p.Equal(fingerprint.Print(q)) {
			t.Errorf("equal to %s", q)
		}
	}
	for _, q := range []fingerprint.Print{"", p[:len(p)-1], p + "0", p[3:], fingerprint.Print(strings.ToUpper(string(p)))} {
		if p.Equal(q) || q.Equal(p) {
			t.Errorf("equal to %q", q)
		}
	}
	if fingerprint.Print("").Equal("") {
		t.Error("empty fingerprints compare equal")
	}
}

func TestNewNamesInvalidField(t *testing.T) {
	for _, c := range []struct {
		field  string
		config fingerprint.Config
	}{
		{"Config.Version", fingerprint.Config{Version: "v:1"}},
		{"Config.Version", fingerprint.Config{Version: "v 1"}},
		{"Config.Version", fingerprint.Config{Version: "v1\n"}},
		{"Config.Version", fingerprint.Config{Version: "é"}},
		{"Config.Version", fingerprint.Config{Version: strings.Repeat("v", 33)}},
		{"Config.Key", fingerprint.Config{Key: []byte{}}}, // as from a missing setting
		{"Config.Key", fingerprint.Config{Key: make([]byte, 15)}},
		{"Config.Limits.Bytes", fingerprint.Config{Limits: fingerprint.Limits{Bytes: -1}}},
		{"Config.Limits.Depth", fingerprint.Config{Limits: fingerprint.Limits{Depth: 1001}}},
		{"Config.Normalize", fingerprint.Config{Normalize: bytes.ToLower}},
		{"Config.Normalize", fingerprint.Config{Normalize: bytes.ToLower, Version: "v1"}},
	} {
		if _, err := fingerprint.New(c.config); err == nil || !strings.HasPrefix(err.Error(), "fingerprint: "+c.field+" ") {
			t.Errorf("%+v: got %v, want prefix fingerprint: %s", c.config, err, c.field)
		}
	}
	newScheme(t, fingerprint.Config{Version: "Orders_2026-11.b", Key: make([]byte, 16), Limits: fingerprint.Limits{Bytes: 1, Depth: 1}})
}

// composed is a minimal substitute for Unicode NFC, which the standard library
// lacks.
func composed(text []byte) []byte {
	return bytes.ReplaceAll(text, []byte("e\u0301"), []byte("é"))
}

// With Normalize set, the composed and decomposed forms of "café" have the same
// fingerprint.
func TestNormalizeEquatesUnicodeForms(t *testing.T) {
	plain := newScheme(t, fingerprint.Config{Version: "v2"})
	normal := newScheme(t, fingerprint.Config{Version: "v2", Normalize: composed})
	const one, other = `{"café": ["un café"], "a": 1}`, `{"a": 1, "cafe\u0301": ["un cafe\u0301"]}`
	sum := func(s *fingerprint.Scheme, text string) fingerprint.Print {
		t.Helper()
		p, err := s.JSON([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	if sum(plain, one) == sum(plain, other) {
		t.Error("fingerprints are equal without Normalize")
	}
	if sum(normal, one) != sum(normal, other) || sum(normal, one) != sum(plain, one) {
		t.Error("fingerprints differ with Normalize, or Normalize changed the fingerprint of normalized input")
	}
	if sum(normal, one) == sum(normal, `{"cafe": ["un café"], "a": 1}`) {
		t.Error("removing an accent did not change the fingerprint")
	}
	fields := func(name, value string) fingerprint.Print { return mustSum(t, normal.Fields().String(name, value)) }
	if a := fields("café", "é"); a != fields("cafe\u0301", "e\u0301") || a != sum(normal, `{"cafe\u0301":"é"}`) {
		t.Error("fields differ")
	}
	if got := normal.Text([]byte("\xff e\u0301")); string(got) != "\xff e\u0301" {
		t.Errorf("Text changed invalid UTF-8 to %q", got)
	}
	// The two names are duplicates after normalization.
	if _, err := normal.JSON([]byte(`{"é": 1, "e\u0301": 2}`)); !errors.Is(err, fingerprint.ErrDuplicate) {
		t.Errorf("equivalent names: got %v, want ErrDuplicate", err)
	}
}

// Splitting the same bytes at different offsets must produce different
// fingerprints.
func FuzzSum(f *testing.F) {
	f.Add([]byte("abc"), 0, 1)
	f.Add([]byte("\x00\x00\x00\x00\x00\x00\x00\x00\x00"), 0, 8)
	f.Add([]byte{}, 0, 0)
	scheme, err := fingerprint.New(fingerprint.Config{})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, text []byte, i, j int) {
		if i < 0 || i > len(text) || j < 0 || j > len(text) {
			return
		}
		a, b := scheme.Sum(text[:i], text[i:]), scheme.Sum(text[:j], text[j:])
		if a.Equal(b) != (i == j) {
			t.Fatalf("%q cut at %d and at %d: %s and %s", text, i, j, a, b)
		}
		if whole := scheme.Sum(text); whole.Equal(a) {
			t.Fatalf("%q has the same fingerprint whole and split at %d: %s", text, i, a)
		}
	})
}
