package normalize_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/httpguard"
	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
)

// mediaParams returns n parameters of the kind that costs most to parse.
func mediaParams(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, ";p%d*=1", i)
	}
	return b.String()
}

func fingerprintBody(t *testing.T, b guardtest.EncodedBody) fingerprint.Print {
	t.Helper()
	p, err := httpguard.Fingerprint(new(fingerprint.Scheme), guardtest.Post(b, "/orders"), []byte(b.Body))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func onePart(header, content string) guardtest.EncodedBody {
	return guardtest.EncodedBody{"multipart/mixed; boundary=x", "", "--x\r\n" + header + "\r\n\r\n" + content + "\r\n--x--"}
}

func TestMediaTypeIsMalformedAbove1000Parameters(t *testing.T) {
	for name, c := range map[string]struct {
		params    string
		malformed bool
	}{
		"1,000":                    {mediaParams(1000), false},
		"1,001":                    {mediaParams(1001), true},
		"trailing semicolon":       {mediaParams(1000) + ";", false},
		"only semicolons":          {strings.Repeat(";", 2000), false},
		"only equals signs":        {";a" + strings.Repeat("=", 2000), false},
		"quoted":                   {`;a="` + mediaParams(2000) + `"`, false},
		"after an escaped quote":   {`;a="\"` + mediaParams(2000) + `"`, false},
		"after a quoted backslash": {`;a="\\"` + mediaParams(1000), true},
	} {
		kind := "application/json" + c.params
		for _, pair := range [][2]guardtest.EncodedBody{
			{{kind, "", "{}"}, {kind, "", "{ }"}},
			{onePart("Content-Type: "+kind, "{}"), onePart("Content-Type: "+kind, "{ }")},
		} {
			if differ := fingerprintBody(t, pair[0]) != fingerprintBody(t, pair[1]); differ != c.malformed {
				t.Errorf("%s, in %.16s: compared byte for byte: %t, want %t", name, pair[0].ContentType, differ, c.malformed)
			}
		}
	}
}

func TestManyMediaParametersCostLittleMemory(t *testing.T) {
	params := mediaParams(50_000)
	for name, b := range map[string]guardtest.EncodedBody{
		"request":            {"text/plain" + params, "", "1"},
		"part's type":        onePart("Content-Type: text/plain"+params, "1"),
		"part's disposition": onePart("Content-Disposition: form-data"+params, "1"),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		fingerprintBody(t, b)
		runtime.ReadMemStats(&after)
		if got, limit := after.TotalAlloc-before.TotalAlloc, uint64(20*len(params)); got > limit {
			t.Errorf("%s: allocated %d bytes, want at most %d", name, got, limit)
		}
	}
}
