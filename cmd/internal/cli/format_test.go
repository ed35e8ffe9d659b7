package cli

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestFormatNumber(t *testing.T) {
	for n, want := range map[float64]string{
		-110: "−110", 0: "0", 0.0333: "0.033", 0.125: "0.12", 1: "1.00", 9.996: "10.0", 12.34: "12.3", 99.96: "100", 640: "640",
		1234: "1\u202f234", 1234567.4: "1\u202f234\u202f567",
	} {
		if got := FormatNumber(n); got != want {
			t.Errorf("%v: %q, want %q", n, got, want)
		}
	}
}

func TestFormatMicrosUsesThreeDigits(t *testing.T) {
	for n, want := range map[float64]string{
		0: "0 µs", 0.5: "0.50 µs", 9.994: "9.99 µs", 12.34: "12.3 µs", 866.4: "866 µs",
		1000: "1.00 ms", 45_600: "45.6 ms", 999_000: "999 ms", 1_000_000: "1.00 s", 61_500_000: "61.5 s",
	} {
		if got := FormatMicros(n); got != want {
			t.Errorf("%v: %q, want %q", n, got, want)
		}
	}
}

func TestShortenMessageKeepsErrorAndFix(t *testing.T) {
	if text := strings.Repeat("advice ", 200); ShortenMessage(text) != text {
		t.Error("an ordinary message was shortened")
	}
	got := ShortenMessage("ERR x" + strings.Repeat("ä", 10000) + "(fix)")
	if len(got) > 1000 || !utf8.ValidString(got) || !strings.HasPrefix(got, "ERR xä") || !strings.HasSuffix(got, "ä(fix)") {
		t.Errorf("got %q", got)
	}
}
