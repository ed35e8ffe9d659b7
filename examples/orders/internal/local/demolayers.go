package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/page"
)

var layerNames = regexp.MustCompile(`^(guard|key|lock|fence|constraint|ids)(,(guard|key|lock|fence|constraint|ids)){0,5}$`)

// without handles POST /demo/layers. It runs the layers drill with the
// requested layers disabled, in a separate process and temporary schemas.
func (d *demo) without(w http.ResponseWriter, r *http.Request) {
	var layers struct {
		Without string `json:"without"`
	}
	if json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<10)).Decode(&layers) != nil || !layerNames.MatchString(layers.Without) {
		http.Error(w, "invalid request: \"without\" must be a comma-separated list of guard, key, lock, fence, constraint or ids", http.StatusBadRequest)
		return
	}
	if !d.trying.TryLock() {
		http.Error(w, "another drill is running; retry when it has finished", http.StatusConflict)
		return
	}
	defer d.trying.Unlock()
	row, err := d.drill(r.Context(), layers.Without)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	reply(w, row)
}

func (d *demo) drill(ctx context.Context, without string) (page.Row, error) {
	dir, err := os.MkdirTemp("", "orders-layers")
	if err != nil {
		return page.Row{}, err
	}
	defer os.RemoveAll(dir)
	program, err := os.Executable()
	if err != nil {
		return page.Row{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	file := filepath.Join(dir, "layers.json")
	cmd := exec.CommandContext(ctx, program, "drill", "layers", "-without", without, "-db", d.world.DSN, "-json", file)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // lets the drill stop its instances
	cmd.WaitDelay = 15 * time.Second
	said, failed := cmd.CombinedOutput() // a failed experiment still writes results to display
	text, err := os.ReadFile(file)
	if err != nil {
		return page.Row{}, fmt.Errorf("%w\n%s", errors.Join(failed, err), said)
	}
	rows, _, err := page.Rows(text)
	if err == nil && len(rows) != 1 {
		err = fmt.Errorf("layers drill returned %d rows, want 1", len(rows))
	}
	if err != nil {
		return page.Row{}, err
	}
	return rows[0], nil
}
