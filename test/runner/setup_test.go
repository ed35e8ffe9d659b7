//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// fakeMachine sets PATH to a directory of fake commands and returns that
// directory. The fake build script succeeds only for the given source, and
// docker pull succeeds only if source is "docker".
func fakeMachine(t *testing.T, source string) string {
	bin, home := t.TempDir(), t.TempDir()
	writeFile(t, filepath.Join(bin, "bash"), `#!/bin/sh
PATH=$REAL_PATH
[ "$2" = "$SOURCE" ] || { echo unavailable >&2; exit 1; }
case $4 in */) mkdir -p "$4bin"; printf '#!/bin/sh\necho from %s\n' "$2" >"$4bin/redis-server"; chmod +x "$4bin/redis-server";; esac
`)
	writeFile(t, filepath.Join(bin, "docker"), `#!/bin/sh
[ "$1" = info ] || [ "$1 $SOURCE" = "pull docker" ]
`)
	for name, value := range map[string]string{
		"REAL_PATH": os.Getenv("PATH"), "PATH": bin, "SOURCE": source,
		"HOME": home, "XDG_CACHE_HOME": home, "REDIS_SERVER": "", "QUORUMLOCK_IMAGES": "",
	} {
		t.Setenv(name, value)
	}
	return bin
}

// setUp runs the setup of make test and records one passed test.
func setUp(t *testing.T) (*runner, *strings.Builder) {
	t.Helper()
	r, out := newRunner()
	if err := r.setUpServer(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.setUpImages(t.Context(), false)
	r.add("quick", &packageResult{passed: []string{"Test"}})
	return r, out
}

func TestSetupObtainsAndCachesServer(t *testing.T) {
	for source, image := range map[string]string{"host": hostServer.image, "docker": officialImage} {
		t.Run(source, func(t *testing.T) {
			bin := fakeMachine(t, source)
			for _, cached := range []bool{false, true} {
				t.Setenv("PATH", bin)
				r, out := setUp(t)
				if _, err := redisproc.Find(); err != nil || os.Getenv("QUORUMLOCK_IMAGES") != image {
					t.Errorf("tests would not find the server (%v) or the image %s", err, image)
				}
				if !r.summarize(true) || strings.Contains(out.String(), "unpacking") == cached {
					t.Errorf("cached = %v:\n%s", cached, out)
				}
				wantOutput(t, out, "server: from "+source)
			}
		})
	}
}

func TestSetupPrefersInstalledServer(t *testing.T) {
	writeFile(t, filepath.Join(fakeMachine(t, "host"), "valkey-server"), "#!/bin/sh\necho installed\n")
	r, out := setUp(t)
	r.summarize(false)
	wantOutput(t, out, "server: installed")

	t.Setenv("REDIS_SERVER", "misspelled")
	if err := r.setUpServer(t.Context()); err == nil {
		t.Error("a missing REDIS_SERVER was ignored")
	}
}

func TestMissingServerFailsOnlyInCI(t *testing.T) {
	fakeMachine(t, "none")
	for _, ci := range []bool{false, true} {
		r, out := setUp(t)
		if passed := r.summarize(ci); passed == ci {
			t.Errorf("CI = %v: passed = %v", ci, passed)
		}
		wantOutput(t, out, "install redis-server or valkey-server\n")
	}
}
