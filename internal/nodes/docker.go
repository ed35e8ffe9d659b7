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
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/proc"
	"github.com/quorumlock/quorumlock/internal/redisproc"
)

// Label is on every container and network that tests have made, so that what a
// run leaves that was killed can be found and removed.
const Label = "quorumlock.test"

// RunID returns the ID by which test/runner finds the containers and networks of
// its own run. It is empty under a plain go test.
func RunID() string { return os.Getenv("QUORUMLOCK_RUN") }

// docker runs the docker program and returns what it prints.
func docker(ctx context.Context, args ...string) (string, error) {
	var out, complaint bytes.Buffer
	cmd := exec.CommandContext(ctx, "docker", args...)
	proc.SetProcessGroup(cmd)
	cmd.Stdout, cmd.Stderr = &out, &complaint
	if err := cmd.Run(); err != nil {
		if said := strings.TrimSpace(complaint.String()); said != "" {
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

// container is a server in a container, whoever has made it.
type container struct {
	id       string
	addr     string
	peer     string
	alias    string // its name on its networks, besides those that every container has
	networks []string
}

func (c *container) Addr() string { return c.addr }
func (c *container) Peer() string { return c.peer }

// state is what the engine calls it: running, paused, exited.
func (c *container) state(ctx context.Context) (string, error) {
	return docker(ctx, "inspect", "-f", "{{.State.Status}}", c.id)
}

func (c *container) Kill(ctx context.Context) error {
	err := do(ctx, "kill", c.id) // which waits until it has ended
	if err != nil && strings.Contains(err.Error(), "is not running") {
		return nil
	}
	return err
}

// Restart implements Server; what it has written is kept.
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
	return answering(ctx, c.addr)
}

// Pause asks again where a busy machine was too slow: with the first version of
// control groups the engine tries for a while only to catch all threads at rest.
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

// Engine is a Docker engine, with a network for the containers of a run.
type Engine struct{ network string }

// NewEngine finds the engine and makes the network. The caller closes it.
func NewEngine(ctx context.Context) (*Engine, error) {
	e := &Engine{network: "quorumlock-test-" + RunID() + strings.ToLower(rand.Text()[:8])}
	return e, do(ctx, "network", "create", "--label", Label, e.network)
}

// Has says why there is no such image.
func (e *Engine) Has(ctx context.Context, image string) error {
	return do(ctx, "image", "inspect", image)
}

// Close removes the network. All that were on it must be gone; an endpoint that the
// engine still counts for one that is gone is removed with it.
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
				err = errors.Join(err, fmt.Errorf("container %s is still there", name))
				continue
			}
			err = errors.Join(err, do(ctx, "network", "disconnect", "-f", e.network, name))
		}
		time.Sleep(100 * time.Millisecond) // what is being removed takes a moment
	}
	return err
}

// Containers are servers in containers of an image, which must be there.
type Containers struct {
	Engine *Engine
	Image  string
	Run    func(context.Context, Wanted) (id string, err error) // makes and starts a container
}

// Wanted is a container that is to run, without being pulled.
type Wanted struct {
	Image   string
	Command []string
	Volume  string // since the layers of an image may be slow to sync
	Port    string // of the server, inside
	Publish int    // the same on 127.0.0.1
	Network string
	Label   string
}

// Start implements Backend.
func (c Containers) Start(ctx context.Context, durable bool) (Server, error) {
	port, err := port()
	if err != nil {
		return nil, err
	}
	m := &made{run: c.Run, durable: durable}
	m.wanted = Wanted{
		Image: c.Image, Command: append([]string{"redis-server", "--dir", "/data", "--protected-mode", "no"}, arguments(durable)...),
		Volume: "/data", Port: "6379", Publish: port, Network: c.Engine.network, Label: Label,
	}
	m.addr, m.networks = net.JoinHostPort("127.0.0.1", strconv.Itoa(port)), []string{c.Engine.network}
	return m, m.create(ctx)
}

// made is a container that was made by Containers.
type made struct {
	container
	run     func(context.Context, Wanted) (string, error)
	wanted  Wanted
	durable bool
}

func (m *made) create(ctx context.Context) error {
	var err error
	if m.id, err = m.run(ctx, m.wanted); err == nil {
		m.peer = net.JoinHostPort(m.id[:12], m.wanted.Port) // the name that the network gives every container
		err = answering(ctx, m.addr)
	}
	if err != nil {
		return fmt.Errorf("container of %s: %w", m.wanted.Image, err)
	}
	return nil
}

// Restart implements Server. What a container has written goes with it.
func (m *made) Restart(ctx context.Context, data redisproc.Data) error {
	if data == redisproc.Keep || !m.durable {
		return m.container.Restart(ctx, redisproc.Keep)
	}
	if err := m.Close(ctx); err != nil {
		return err
	}
	return m.create(ctx)
}

func (m *made) Close(ctx context.Context) error {
	if m.id == "" {
		return nil
	}
	return do(ctx, "rm", "--force", "--volumes", m.id)
}
