package normalize_test

import (
	"compress/gzip"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
)

// joinN returns n items joined by sep. Their numbers are not in order.
func joinN(n int, format, sep string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = fmt.Sprintf(format, i*7919%n)
	}
	return strings.Join(items, sep)
}

// largeBodies returns bodies of up to 1 MiB that are expensive to normalize.
func largeBodies(t testing.TB) map[string]guardtest.EncodedBody {
	const json, form, mixed = "application/json", "application/x-www-form-urlencoded", "multipart/mixed; boundary=x"
	wide := "{" + joinN(104_000, `"%05x":0`, ",") + "}"
	inner := "--x\r\nContent-Type: multipart/mixed; boundary=y\r\n\r\n" + strings.Repeat("--y\r\n\r\n\r\n", guardtest.MaxParts) + "--y--\r\n"

	// Random letters take at least 4.7 bits each, which raises the decompression limit to
	// more than 8 MiB. They are a gzip member of their own, because only HuffmanOnly is
	// sure to shrink them: other levels may store them and exceed MaxBody.
	random := rand.New(rand.NewPCG(1, 2))
	noise := make([]byte, 1<<20)
	for i := range noise {
		noise[i] = 'a' + byte(random.IntN(26))
	}
	return map[string]guardtest.EncodedBody{
		"wide":                      {json, "", wide},
		"deep":                      {json, "", strings.Repeat(`{"z":`, 64) + "0" + strings.Repeat(","+joinN(1600, `"%05x":0`, ",")+"}", 64)},
		"long":                      {json, "", `"` + strings.Repeat(`one line of text\n`, 58_000) + `"`},
		"too deep":                  {json, "", strings.Repeat("[", 1<<19) + strings.Repeat("]", 1<<19)},
		"expanding numbers":         {json, "", "[" + strings.Repeat("1e20,", 209_000) + "0]"},
		"form":                      {form, "", joinN(10_000, "%04x="+strings.Repeat("*", 98), "&")},
		"form with too many fields": {form, "", joinN(149_000, "%05x=", "&")},
		"multipart":                 {mixed, "", joinN(guardtest.MaxParts, "--x\r\nContent-Disposition: form-data; name=f%d\r\n\r\n"+strings.Repeat("v", 990), "\r\n") + "\r\n--x--"},
		"nested multipart":          {mixed, "", strings.Repeat(inner, 115) + "--x--"},
		"gzip wide":                 {json, "gzip", guardtest.Gzipped(t, wide, gzip.BestSpeed)},
		"gzip long":                 {json, "gzip", guardtest.Gzipped(t, `"`+string(noise), gzip.HuffmanOnly) + guardtest.Gzipped(t, strings.Repeat("a", 7<<20)+`"`, gzip.BestSpeed)},
	}
}

// The expected fingerprints were computed by commit 9c63929. Stored records
// depend on them, so do not regenerate them.
func TestLargeBodiesKeepTheirFingerprints(t *testing.T) {
	scheme, err := fingerprint.New(fingerprint.Config{})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]fingerprint.Print{
		"deep":                      "v1:f5ae4fb001b15a94fd98a8952b672cf8cfba8d9ba93dcf786ed0b47be1a0cac4",
		"expanding numbers":         "v1:9d784860a993eaac24b19063e6c8449310160d8f912887ecef7e3c230bcc1b37",
		"form":                      "v1:b0040eb10193886ae6e2c0f7d91b9b480e53edb0eee3beb27250a1412679fcb7",
		"form with too many fields": "v1:eb3de04d3550c5fded304375175588950580c7b6c88c9bd3e783bca0d1ec8ef8",
		"gzip long":                 "v1:0f0174eac4e55c705ca1b1a6cd49712519deed91bff9d1b4ce5826ce73ec8bc3",
		"gzip wide":                 "v1:7d120a2f9db1d0278132622efec06e24cb3ee5122067a8ea1ae0d0350cfbf504",
		"long":                      "v1:d20b58cdf564dfb5395553b657eac46b26f2044a3f0db28a39d8e8007fe4ffc4",
		"multipart":                 "v1:abf48d44c34ae52b586857eed7144714f73bea570566e27816b2a91808c9c5d0",
		"nested multipart":          "v1:9255bcd59d174bb4673efb6eb65e047e19ef0df44a2fcd9b5e0db1029afaeef2",
		"wide":                      "v1:7d120a2f9db1d0278132622efec06e24cb3ee5122067a8ea1ae0d0350cfbf504",
		"too deep":                  "", // rejected
	}
	for name, p := range largeBodies(t) {
		if got, err := httpguard.Fingerprint(scheme, guardtest.Post(p, "/orders"), []byte(p.Body)); got != want[name] {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, want[name])
		}
	}
}
