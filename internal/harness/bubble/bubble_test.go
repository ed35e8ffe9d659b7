package bubble

import (
	"crypto/rand"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestChild prints a random text from each of two bubbles, and fails.
func TestChild(t *testing.T) {
	if os.Getenv("BUBBLE_CHILD") == "" {
		t.Skip("runs as a child process")
	}
	for range 2 {
		Test(t, func(t *testing.T) { t.Log("drew", rand.Text()) })
	}
	t.Fail()
}

// runChild runs TestChild and returns its output and the texts that it drew.
func runChild(t *testing.T, seed, count string) (out string, drawn []string) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestChild$", "-test.count="+count)
	cmd.Env = append(cmd.Environ(), "BUBBLE_CHILD=1", seedVariable+"="+seed)
	text, _ := cmd.CombinedOutput()
	return string(text), regexp.MustCompile(`drew \w+`).FindAllString(string(text), -1)
}

func TestLoggedSeedRepeatsRun(t *testing.T) {
	out, drawn := runChild(t, "", "2")
	if distinct := slices.Compact(slices.Sorted(slices.Values(drawn))); len(distinct) != 4 {
		t.Fatalf("two runs of two bubbles drew %q, want four different texts:\n%s", drawn, out)
	}
	for i, seed := range []string{"1", "2"} {
		if !strings.Contains(out, seedVariable+"="+seed+"\n") {
			t.Errorf("output does not name seed %s:\n%s", seed, out)
		}
		if _, again := runChild(t, seed, "1"); !slices.Equal(again, drawn[2*i:][:2]) {
			t.Errorf("seed %s drew %q, and then %q", seed, drawn[2*i:][:2], again)
		}
	}
}

func TestInvalidSeedFailsTest(t *testing.T) {
	if out, drawn := runChild(t, "x", "1"); drawn != nil || !strings.Contains(out, seedVariable+` is "x"`) {
		t.Errorf("got output:\n%s", out)
	}
}
