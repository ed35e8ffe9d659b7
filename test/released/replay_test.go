package released

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/quorumlock/quorumlock/idempotency/redisstore"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/test/released/past"
	"github.com/quorumlock/quorumlock/test/released/scene"
)

// During a rolling upgrade, a retry can reach either version.
func TestMixedVersionsReplayEachOthersResponses(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.Require(t)
	node := startNodes(t, 1)[0]
	server := newClient(t, node)
	released := startReleasedShop(t, node)
	checkout := newStoreCheckout(t, redisstore.New(server, redisstore.Config{}))
	current := http.NewServeMux()
	current.Handle("/", checkout)
	current.Handle("/v2/", http.StripPrefix("/v2", checkout))

	for note, versions := range map[string][2]http.Handler{"then": {released, current}, "now": {current, released}} {
		for name, c := range map[string]struct {
			prefix        string
			first, second http.Handler
		}{
			"key":              {"", versions[0], versions[1]},
			"key and a prefix": {"/v2", versions[0], versions[1]},
			"no key":           {"", scene.WithoutKey(versions[0]), scene.WithoutKey(versions[1])},
		} {
			if err := server.FlushAll(t.Context()).Err(); err != nil {
				t.Fatal(err)
			}
			for _, r := range scene.Requests {
				r.Target = c.prefix + r.Target
				for _, version := range []http.Handler{c.first, c.second} {
					if got := r.Send(version, r.Body); got.Code != 201 || got.Body.String() != note {
						t.Errorf("%s, %s: got %d %q, want 201 %q", name, r.Name, got.Code, got.Body, note)
					}
				}
			}
		}
	}
}

// startReleasedShop runs testdata/shop with the latest release and the Redis server at node, until
// the test ends. It returns a proxy for the shop.
func startReleasedShop(t *testing.T, node string) http.Handler {
	t.Helper()
	dir := filepath.Join(past.Checkout(t), "shop")
	if err := os.CopyFS(dir, os.DirFS("testdata/shop")); err != nil {
		t.Fatal(err)
	}
	compile := exec.CommandContext(t.Context(), "go", "test", "-c", "-o", "shop.test")
	compile.Dir = dir
	compile.Env = append(compile.Environ(), "GOWORK=off")
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", compile, err, out)
	}
	shop := exec.CommandContext(t.Context(), filepath.Join(dir, "shop.test"))
	shop.Env = append(shop.Environ(), "SHOP_REDIS="+node)
	if _, err := shop.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := shop.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := shop.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { shop.Wait() })
	var line string
	if _, err := fmt.Fscanln(out, &line); err != nil {
		t.Fatalf("reading the shop's URL: %q, %v", line, err)
	}
	target, err := url.Parse(line)
	if err != nil {
		t.Fatal(err)
	}
	return httputil.NewSingleHostReverseProxy(target)
}
