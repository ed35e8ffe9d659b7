package nodes

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// Label is the Docker label on test containers and networks. It identifies the
// leftovers of a killed test run for cleanup.
const Label = "quorumlock.test"

// RunID returns the ID by which test/tools/with finds the containers and networks of
// its own run. It is empty under a plain go test.
func RunID() string { return os.Getenv("QUORUMLOCK_RUN") }

// docker runs the docker command and returns its trimmed standard output.
func docker(ctx context.Context, args ...string) (string, error) {
	var out, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "docker", args...)
	proc.SetProcessGroup(cmd)
	cmd.Stdout, cmd.Stderr = &out, &stderr
	if err := cmd.Run(); err != nil {
		if said := strings.TrimSpace(stderr.String()); said != "" {
			err = errors.New(said)
		}
		return "", fmt.Errorf("docker %s: %w", args[0], err)
	}
	return strings.TrimSpace(out.String()), nil
}

func do(ctx context.Context, args ...string) error {
	_, err := docker(ctx, args...)
	return err
}

// A container is a server in a Docker container. It is shared by the Containers
// and Compose backends.
type container struct {
	id       string
	addr     string
	peer     string
	alias    string // additional network alias; may be empty
	networks []string
}

func (c *container) Addr() string { return c.addr }
func (c *container) Peer() string { return c.peer }

// state returns the container's status, such as "running", "paused" or
// "exited".
func (c *container) state(ctx context.Context) (string, error) {
	return docker(ctx, "inspect", "-f", "{{.State.Status}}", c.id)
}

func (c *container) Kill(ctx context.Context) error {
	err := do(ctx, "kill", c.id) // blocks until the container exits
	if err != nil && strings.Contains(err.Error(), "is not running") {
		return nil
	}
	return err
}

// Restart implements [Server]. It supports only [redisproc.Keep].
func (c *container) Restart(ctx context.Context, data redisproc.Data) error {
	if data != redisproc.Keep {
		return errors.ErrUnsupported
	}
	if err := c.Kill(ctx); err != nil {
		return err
	}
	if err := do(ctx, "start", c.id); err != nil {
		return err
	}
	return waitReady(ctx, c.addr)
}

// Pause implements [Server]. It retries if Docker is unable to freeze the
// container: with cgroup v1, freezing can time out on a busy machine.
func (c *container) Pause(ctx context.Context) error {
	for {
		err := do(ctx, "pause", c.id)
		if err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), "unable to freeze") {
			return err
		}
	}
}

func (c *container) Resume(ctx context.Context) error { return do(ctx, "unpause", c.id) }

func (c *container) Disconnect(ctx context.Context) error {
	var errs []error
	for _, n := range c.networks {
		errs = append(errs, do(ctx, "network", "disconnect", n, c.id))
	}
	return errors.Join(errs...)
}

func (c *container) Connect(ctx context.Context) error {
	var errs []error
	for _, n := range c.networks {
		args := []string{"network", "connect"}
		if c.alias != "" {
			args = append(args, "--alias", c.alias)
		}
		errs = append(errs, do(ctx, append(args, n, c.id)...))
	}
	return errors.Join(errs...)
}

// An Engine owns the Docker network for the containers of one test run.
type Engine struct{ network string }

// NewEngine creates a Docker network. The caller must close the Engine.
func NewEngine(ctx context.Context) (*Engine, error) {
	e := &Engine{network: "quorumlock-test-" + RunID() + strings.ToLower(rand.Text()[:8])}
	return e, do(ctx, "network", "create", "--label", Label, e.network)
}

// Has returns nil if image is available locally, and Docker's error otherwise.
func (e *Engine) Has(ctx context.Context, image string) error {
	return do(ctx, "image", "inspect", image)
}

// Close removes the network, including stale endpoints of removed containers.
// All containers on the network must be removed first.
func (e *Engine) Close(ctx context.Context) error {
	var err error
	for range 50 {
		if err = do(ctx, "network", "rm", e.network); err == nil || ctx.Err() != nil {
			return err
		}
		names, gone := docker(ctx, "network", "inspect", "-f", "{{range .Containers}}{{println .Name}}{{end}}", e.network)
		if gone != nil {
			return errors.Join(err, gone)
		}
		for _, name := range strings.Fields(names) {
			if do(ctx, "inspect", name) == nil {
				err = errors.Join(err, fmt.Errorf("container %s still exists", name))
				continue
			}
			err = errors.Join(err, do(ctx, "network", "disconnect", "-f", e.network, name))
		}
		time.Sleep(100 * time.Millisecond) // wait for removals in progress
	}
	return err
}

// Containers is a [Backend] that runs each server in a new container.
type Containers struct {
	Engine *Engine                                              // provides the network
	Image  string                                               // must be available locally
	Run    func(context.Context, Wanted) (id string, err error) // creates and starts a container
}

// Wanted specifies a container for [Containers.Run] to start.
type Wanted struct {
	Image   string   // local image; must not be pulled
	Command []string // server command line
	Volume  string   // data volume path; fsync on image layers can be slow
	Port    string   // server port inside the container
	Publish int      // port on 127.0.0.1 that maps to Port
	Network string   // network to join
	Label   string   // label to set on the container
}

// Start implements [Backend].
func (c Containers) Start(ctx context.Context, durable bool) (Server, error) {
	port, err := proc.ReservePort()
	if err != nil {
		return nil, err
	}
	m := &ownedContainer{run: c.Run, durable: durable, port: port}
	m.wanted = Wanted{
		Image: c.Image, Command: append([]string{"redis-server", "--dir", "/data", "--protected-mode", "no"}, arguments(durable)...),
		Volume: "/data", Port: "6379", Publish: port.Number, Network: c.Engine.network, Label: Label,
	}
	m.addr, m.networks = port.Addr(), []string{c.Engine.network}
	return m, m.create(ctx)
}

// ownedContainer is a container created by [Containers]. Close removes it.
type ownedContainer struct {
	container
	run     func(context.Context, Wanted) (string, error)
	wanted  Wanted
	port    *proc.Port
	durable bool
}

func (m *ownedContainer) create(ctx context.Context) error {
	var err error
	if m.id, err = m.run(ctx, m.wanted); err == nil {
		m.peer = net.JoinHostPort(m.id[:12], m.wanted.Port) // Docker's DNS resolves the short ID
		err = waitReady(ctx, m.addr)
	}
	if err != nil {
		return fmt.Errorf("start container from %s: %w", m.wanted.Image, err)
	}
	return nil
}

// Restart implements [Server]. It wipes a durable server by replacing the
// container and its volume.
func (m *ownedContainer) Restart(ctx context.Context, data redisproc.Data) error {
	if data == redisproc.Keep || !m.durable {
		return m.container.Restart(ctx, redisproc.Keep)
	}
	if err := m.remove(ctx); err != nil {
		return err
	}
	return m.create(ctx)
}

func (m *ownedContainer) Close(ctx context.Context) error {
	defer m.port.Release()
	return m.remove(ctx)
}

func (m *ownedContainer) remove(ctx context.Context) error {
	if m.id == "" {
		return nil
	}
	return do(ctx, "rm", "--force", "--volumes", m.id)
}
