package fingerprint_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/fingerprint"
)

// list returns n comma-separated items between open and close.
func list(open string, n int, item func(i int) string, close string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = item(i)
	}
	return open + strings.Join(items, ",") + close
}

func repeated(open string, n int, item, close string) string {
	return list(open, n, func(int) string { return item }, close)
}

// wide returns an object with n members. Their names are formatted from
// multiples of step modulo n, so they are sorted if step is 1.
func wide(n, step int, format string) string {
	return list("{", n, func(i int) string { return fmt.Sprintf(format, i*step%n) }, "}")
}

func nested(levels int, open, inner, close string) string {
	return strings.Repeat(open, levels) + inner + strings.Repeat(close, levels)
}

type shape struct{ name, text string }

// largeShapes returns documents of up to 1 MiB/scale that stress different parts
// of the parser. Some are invalid.
func largeShapes(scale int) []shape {
	n := 1_000_000 / scale
	long := `"` + strings.Repeat("x", n) + `"`
	unsorted := wide(n/10, 7919, `"%05x":0`)
	return []shape{
		{"wide sorted", wide(n/10, 1, `"%05x":0`)},
		{"wide unsorted", unsorted},
		{"wide with escaped names", wide(n/25, 7919, `"\u00e9\n%05x":null`)},
		{"wide with decomposed names", wide(n/20, 7919, "\"e\u0301%05x\":null")},
		{"long names", wide(10, 7, `"`+strings.Repeat("x", n/10)+`%d":0`)},
		{"long escaped names", wide(10, 7, `"`+strings.Repeat(`\t`, n/20)+`%d":0`)},
		{"deep objects", nested(1000, `{"b":0,"a":`, long, "}")},
		{"deep arrays", repeated("[", n/2000, nested(999, "[", "", "]"), "]")},
		{"nested wide", nested(50, `{"z":`, "0", ","+wide(n/500, 7919, `"%05x":0`)[1:])},
		{"long string", long},
		{"long escaped string", `"` + strings.Repeat(`a\n\u00e9\u0001\ud83d\ude00\/`, n/29) + `"`},
		{"long string with one escape", `"\n` + long[1:]},
		{"many strings", repeated("[", n/10, "\"cafe\u0301\"", "]")},
		{"long array", repeated("[", n/5, "null", "]")},
		{"small objects", repeated("[", n/14, `{"b":0,"a":0}`, "]")},
		{"medium objects", repeated("[", n/400, wide(49, 5, `"%02x":0`), "]")},
		{"empty objects", repeated("[", n/3, "{}", "]")},
		{"long number", "1." + strings.Repeat("7", n)},
		{"long zero", "0." + strings.Repeat("0", n)},
		{"many numbers", repeated("[", n/20, "-12.50,1e-9,0.00120", "]")},
		{"expanding numbers", repeated("[", n/5, "1e20", "]")},
		{"white space", strings.Repeat(" ", n) + "null"},
		{"truncated object", unsorted[:len(unsorted)-1]},
		{"trailing data", unsorted + "x"},
		{"truncated string", long[:n]},
		{"truncated array", repeated("[", n/14, `{"b":0,"a":0}`, "")},
		{"invalid escape", long[:n] + `\x"`},
		{"invalid UTF-8", long[:n] + "\xff\""},
		{"too deep", strings.Repeat("[", n)},
		{"one repeated name", repeated("{", n/9, `"a":null`, "}")},
		{"late duplicates", unsorted[:len(unsorted)-1] + `,"00007":0,"00003":0,"00003":0}`},
		{"duplicate before an error", `[{"a":0,"a":0},` + unsorted},
	}
}

// largeConfigs covers each field of Config.
func largeConfigs(normalize func([]byte) []byte) []fingerprint.Config {
	limits := fingerprint.Limits{Bytes: 2 << 20, Depth: 1000}
	return []fingerprint.Config{
		{Limits: limits},
		{Limits: limits, Version: strings.Repeat("v", 32), Key: []byte("0123456789abcdef"), Normalize: normalize},
	}
}

// newComposer returns a Normalize function that composes é. It reuses a buffer
// so that it does not count toward allocations, and is not safe for concurrent
// use.
func newComposer() func([]byte) []byte {
	buf := make([]byte, 0, 2<<20)
	return func(text []byte) []byte {
		for buf = buf[:0]; ; buf = append(buf, "é"...) {
			before, after, found := bytes.Cut(text, []byte("e\u0301"))
			buf, text = append(buf, before...), after
			if !found {
				return buf
			}
		}
	}
}

// allocated returns the number of bytes that f allocates. It takes the minimum
// of several runs, because pools may be empty and other goroutines may
// allocate. It stops early once the result is at most enough.
func allocated(runs int, enough uint64, f func()) uint64 {
	least := uint64(math.MaxUint64)
	for ; runs > 0 && least > enough; runs-- {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f()
		runtime.ReadMemStats(&after)
		least = min(least, after.TotalAlloc-before.TotalAlloc)
	}
	return least
}

func TestJSONAllocatesInProportionToInput(t *testing.T) {
	const (
		overhead = 2 << 10 // for the hash, the fingerprint or an error
		page     = 8 << 10 // the runtime rounds a large result up to whole pages
	)
	// These shapes may allocate this many bytes per byte of input, to index members or to
	// unescape a string for Normalize. The others may not copy their input even once.
	factors := map[string]int{
		"wide sorted":                 5,
		"wide unsorted":               6,
		"wide with escaped names":     4,
		"wide with decomposed names":  6,
		"long escaped names":          1,
		"deep objects":                2,
		"nested wide":                 4,
		"long escaped string":         1,
		"long string with one escape": 2,
		"small objects":               6,
		"medium objects":              6,
		"late duplicates":             5,
	}
	configs := append(largeConfigs(newComposer()), fingerprint.Config{}, fingerprint.Config{Limits: fingerprint.Limits{Bytes: 100}})
	for _, s := range append(largeShapes(25), shape{"order", string(sampleOrder())}, shape{"null", "null"}, shape{"empty", ""}) {
		text := []byte(s.text)
		for i, config := range configs {
			scheme := newScheme(t, config)
			limit := uint64(factors[s.name]*len(text) + overhead)
			if got := allocated(20, limit, func() { scheme.JSON(text) }); got > limit {
				t.Errorf("%s, config %d: JSON allocated %d bytes, want at most %d", s.name, i, got, limit)
			}
			result, _ := scheme.Canonical(nil, text, config.Limits)
			limit += uint64(len(result) + page)
			if got := allocated(20, limit, func() { scheme.Canonical(nil, text, config.Limits) }); got > limit {
				t.Errorf("%s, config %d: Canonical allocated %d bytes, want at most %d", s.name, i, got, limit)
			}
		}
	}
}

// Normalize is called whenever a string is read, so the calls count the passes
// over the innermost value.
func TestNestingDoesNotRepeatWork(t *testing.T) {
	reads := func(levels int) (n int) {
		scheme := newScheme(t, fingerprint.Config{Version: "v2", Limits: fingerprint.Limits{Depth: 1000}, Normalize: func(text []byte) []byte {
			if string(text) == "inner" {
				n++
			}
			return text
		}})
		if _, err := scheme.JSON([]byte(nested(levels, `{"b":0,"a":`, `"inner"`, "}"))); err != nil {
			t.Fatal(err)
		}
		return n
	}
	if shallow, deep := reads(1), reads(1000); deep != shallow {
		t.Errorf("the innermost value was read %d times at depth 1000, and %d times at depth 1", deep, shallow)
	}
}

// describeError identifies an InputError without depending on its wording.
func describeError(err error) string {
	var input *fingerprint.InputError
	if !errors.As(err, &input) {
		return err.Error()
	}
	names := map[error]string{fingerprint.ErrSyntax: "ErrSyntax", fingerprint.ErrUnicode: "ErrUnicode", fingerprint.ErrTooDeep: "ErrTooDeep", fingerprint.ErrDuplicate: "ErrDuplicate"}
	return fmt.Sprintf("%s at %d", names[input.Err], input.Offset)
}

// largeResult returns the error for text, or else the start of its fingerprint's
// digest under each of largeConfigs, and of the SHA-256 of its canonical form.
func largeResult(t *testing.T, text []byte) string {
	var results []string
	configs := largeConfigs(func(text []byte) []byte { return bytes.ReplaceAll(text, []byte("e\u0301"), []byte("é")) })
	for _, config := range configs {
		p, err := newScheme(t, config).JSON(text)
		if err != nil {
			return describeError(err)
		}
		results = append(results, string(p[len(p)-64:][:16]))
	}
	canonical, err := fingerprint.Canonical(nil, text, configs[0].Limits)
	if err != nil {
		return describeError(err)
	}
	sum := sha256.Sum256(canonical)
	return fmt.Sprintf("%s %x", strings.Join(results, " "), sum[:8])
}

// The expected results were computed by commit 9c63929. Stored records depend on
// them, so do not regenerate them.
func TestLargeDocumentsKeepTheirFingerprints(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: only computes")
	}
	want := map[string]string{
		"wide sorted":                 "d3be9fe9a09afee4 7b394c13bd898bf0 1bd10dcaa80e4748",
		"wide unsorted":               "d3be9fe9a09afee4 7b394c13bd898bf0 1bd10dcaa80e4748",
		"wide with escaped names":     "79dd1711978565eb d326cc36f6c6930d 541ce5562907d859",
		"wide with decomposed names":  "145885eb6066b639 dc1062fb119f2879 f16d25893ae28199",
		"long names":                  "9469c8bdd8b7a815 be71ccdd8482607e 5f4199d2fdb831e2",
		"long escaped names":          "afdecb2045b02927 9087d0db0cfeb6f5 671e0c8792d4f1ef",
		"deep objects":                "909508ded2242264 af22cc6adff204dc d867434f8ff4c6ff",
		"deep arrays":                 "727bb39c9873ab8e 2783cd5ac3fd02e6 c96bd82ed3e6d6e2",
		"nested wide":                 "50cb08bd6aa54365 7da1498ff273c647 110308dd3c0d03aa",
		"long string":                 "9d885d43e2510947 1e162a3d78651a61 c63b4f01feb6c12f",
		"long escaped string":         "b758a07873f620a0 1630b57769290e55 db68d1b95ad1072c",
		"long string with one escape": "c4f1148ec476bd1a a5b1c5a253b20c40 90939669ae826642",
		"many strings":                "cc06bdd0225506c2 5159a076cae456c5 4c88d7747f7defd4",
		"long array":                  "14d24568a6d86ad4 b4e2fd8fb1747a3d 8da26ed258d2e57f",
		"small objects":               "5bca3da1bd37e1f3 458351c293e79016 30d0be9ccdb4bf1e",
		"medium objects":              "a9708dee80aa7a4d 27f3667a54c260f6 3df3ea2d21d9bc31",
		"empty objects":               "577c66fa27324208 4752c8794fce7854 0c994827d64016cd",
		"long number":                 "777b2c643badcf49 6b97aadf748cd1c5 02ca1dc293c262c6",
		"long zero":                   "c035e4dcec585036 ffff0430284faf18 5feceb66ffc86f38",
		"many numbers":                "0a26041b1de49b16 20eb160f28e06711 1d3b710c3b0889ef",
		"expanding numbers":           "c0a1b7ea0dda1764 ac18f8e613231a7b 420f17ec3aaef653",
		"white space":                 "08732ff8fe900d09 4655ee3b2b7add23 74234e98afe7498f",
		"truncated object":            "ErrSyntax at 1000000",
		"trailing data":               "ErrSyntax at 1000001",
		"truncated string":            "ErrSyntax at 1000000",
		"truncated array":             "ErrSyntax at 999992",
		"invalid escape":              "ErrSyntax at 1000000",
		"invalid UTF-8":               "ErrUnicode at 1000000",
		"too deep":                    "ErrTooDeep at 1000",
		"one repeated name":           "ErrDuplicate at 10",
		"late duplicates":             "ErrDuplicate at 1000011",
		"duplicate before an error":   "ErrDuplicate at 8",
	}
	for _, s := range largeShapes(1) {
		if got := largeResult(t, []byte(s.text)); got != want[s.name] {
			t.Errorf("%s: got %q, want %q", s.name, got, want[s.name])
		}
	}
}
