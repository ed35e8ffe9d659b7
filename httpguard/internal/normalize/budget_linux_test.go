package normalize_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/httpguard/internal/guardtest"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

const burstSize = 32

// bursts numbers the bursts, so that each has its own users.
var bursts atomic.Int64

// A burstServer is a running testdata/burstserver.
type burstServer struct {
	url string
	pid int
}

// buildBurstServer builds the server without the race detector, which would
// multiply its memory use, and returns the program's path.
func buildBurstServer(t *testing.T) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "burstserver")
	build := exec.CommandContext(t.Context(), "go", "build", "-race=false", "-buildvcs=false", "-o", program, "./testdata/burstserver")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return program
}

// startBurstServer runs program as on a large host with default GC settings.
func startBurstServer(t *testing.T, program string, schemes int) burstServer {
	t.Helper()
	stdout, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer stdout.Close()
	cmd := exec.Command(program, fmt.Sprint("-burst=", burstSize), fmt.Sprint("-schemes=", schemes))
	cmd.Env, cmd.Stdout, cmd.Stderr = []string{"GOMAXPROCS=32"}, w, os.Stderr
	p, err := proc.Start(cmd, syscall.SIGKILL)
	w.Close()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Kill() })
	var addr string
	if _, err := fmt.Fscanln(stdout, &addr); err != nil {
		t.Fatalf("reading the server's address: %v", err)
	}
	return burstServer{"http://" + addr, p.OS().Pid}
}

// burst sends p as burstSize users at once, of whom the first keyed send an
// idempotency key. Each request must be served, unless it has a key and
// rejection names a problem.
func (s burstServer) burst(t *testing.T, p guardtest.EncodedBody, keyed int, rejection string) {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	round := bursts.Add(1)
	var wg sync.WaitGroup
	for i := range burstSize {
		wg.Go(func() {
			r := guardtest.Post(p, s.url+"/orders").WithContext(t.Context())
			r.RequestURI = ""
			r.Header.Set("User", fmt.Sprint(round, "-", i))
			if i < keyed {
				r.Header.Set("Idempotency-Key", "k1")
			}
			res, err := client.Do(r)
			if err != nil {
				t.Error(err)
				return
			}
			defer res.Body.Close()
			text, err := io.ReadAll(res.Body)
			if i < keyed && rejection != "" {
				guardtest.WantProblem(t, guardtest.Answer{Status: res.StatusCode, Header: res.Header, Body: string(text)}, http.StatusBadRequest, rejection)
			} else if err != nil || res.StatusCode != http.StatusOK || string(text) != fmt.Sprint(len(p.Body)) {
				t.Errorf("got %d %s, %v; want the handler to read %d bytes", res.StatusCode, text, err, len(p.Body))
			}
		})
	}
	wg.Wait()
}

// checkPeak checks the server's peak resident size, as recorded by the kernel.
func (s burstServer) checkPeak(t *testing.T) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.pid))
	if err != nil {
		t.Fatal(err)
	}
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	var kiB int
	if _, err := fmt.Sscan(line, &kiB); err != nil {
		t.Fatalf("reading VmHWM: %v", err)
	}
	t.Logf("peak resident size: %d MiB", kiB>>10)
	if kiB > 256<<10 {
		t.Error("the server exceeded 256 MiB")
	}
}

func TestBurstOfLargeBodiesFitsIn256MiB(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	program := buildBurstServer(t)
	large := largeBodies(t)
	for _, c := range []struct {
		name      string
		rejection string
	}{{name: "wide"}, {name: "deep"}, {name: "long"}, {"too deep", "not-canonical"}} {
		t.Run(c.name, func(t *testing.T) {
			s := startBurstServer(t, program, 1)
			s.burst(t, large[c.name], burstSize, c.rejection)
			s.burst(t, large[c.name], 0, c.rejection)
			s.checkPeak(t)
		})
	}
	for name, schemes := range map[string]int{
		"expanding numbers": 1, "form": 3, "form with too many fields": 1, "multipart": 3, "nested multipart": 1, "gzip wide": 2, "gzip long": 1,
	} {
		t.Run(name, func(t *testing.T) {
			s := startBurstServer(t, program, schemes)
			s.burst(t, large[name], burstSize/2, "")
			s.checkPeak(t)
		})
	}
}
