package nodes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// ComposeFile is the Compose file that defines the durable masters node1 to
	// node5.
	ComposeFile = "docker-compose.cluster.yml"
	// ComposeNodes is the number of masters in ComposeFile.
	ComposeNodes = 5
)

// containerPort is the port that a master listens on within its container.
const containerPort = "6379/tcp"

// Composed returns the masters of a running Compose project. If project is
// empty, exactly one project must use [ComposeFile], and Composed selects it.
// Closing the nodes does not stop or remove their containers.
func Composed(ctx context.Context, project string) (all []*Node, err error) {
	// Compose stores its metadata in container labels.
	listing, err := docker(ctx, "ps", "-a", "--no-trunc", "--filter", "label=com.docker.compose.project", "--format",
		`{{.ID}},{{.Label "com.docker.compose.project"}},{{.Label "com.docker.compose.service"}},{{.Label "com.docker.compose.project.config_files"}}`)
	if err != nil {
		return nil, err
	}
	ids, err := mastersOf(listing, project)
	if err != nil {
		return nil, err
	}
	for i, id := range ids {
		text, err := docker(ctx, "inspect", id)
		if err != nil {
			return nil, err
		}
		c, err := parseInspect(text)
		if err != nil {
			return nil, fmt.Errorf("node%d: %w", i+1, err)
		}
		c.id, c.alias = id, fmt.Sprint("node", i+1)
		c.peer = c.alias + ":6379"
		all = append(all, Of(&composeMaster{container: *c}))
	}
	return all, nil
}

// mastersOf returns the container IDs of a project's node1 to node5, given the
// output of docker ps.
func mastersOf(listing, project string) (ids []string, err error) {
	projects := make(map[string]map[string]string) // ids by project and service
	for line := range strings.Lines(listing) {
		f := strings.SplitN(strings.TrimSpace(line), ",", 4)
		if len(f) < 4 || (project == "" && filepath.Base(f[3]) != ComposeFile) || (project != "" && f[1] != project) {
			continue
		}
		if projects[f[1]] == nil {
			projects[f[1]] = make(map[string]string)
		}
		projects[f[1]][f[2]] = f[0]
	}
	names := slices.Sorted(maps.Keys(projects))
	switch {
	case len(names) == 0 && project == "":
		return nil, fmt.Errorf("no containers found for %s: run docker compose -f %s up -d", ComposeFile, ComposeFile)
	case len(names) == 0:
		return nil, fmt.Errorf("no containers found for project %q: run docker compose -p %s -f %s up -d", project, project, ComposeFile)
	case len(names) > 1:
		return nil, fmt.Errorf("%s is used by several projects: want compose:PROJECT with one of %s", ComposeFile, strings.Join(names, ", "))
	}
	for i := range ComposeNodes {
		name := fmt.Sprint("node", i+1)
		id := projects[names[0]][name]
		if id == "" {
			return nil, fmt.Errorf("project %q has no %s: want node1 to node%d, as in %s", names[0], name, ComposeNodes, ComposeFile)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// parseInspect extracts a running container's published address and networks from the
// output of docker inspect.
func parseInspect(text string) (*container, error) {
	var found []struct {
		State      struct{ Status string }
		HostConfig struct {
			PortBindings map[string][]struct {
				HostIP   string `json:"HostIp"`
				HostPort string
			}
		}
		NetworkSettings struct{ Networks map[string]any }
	}
	if err := json.Unmarshal([]byte(text), &found); err != nil || len(found) != 1 {
		return nil, errors.New("unexpected output from docker inspect")
	}
	c := found[0]
	if c.State.Status != "running" {
		return nil, fmt.Errorf("container is %s: all nodes must be running at the start", c.State.Status)
	}
	ports := c.HostConfig.PortBindings[containerPort]
	if len(ports) == 0 || ports[0].HostPort == "" || ports[0].HostPort == "0" {
		return nil, fmt.Errorf("port %s is not published on a fixed host port, which is needed to reconnect after a restart", containerPort)
	}
	host := ports[0].HostIP
	if host == "" || host == "0.0.0.0" {
		host = "127.0.0.1"
	}
	return &container{addr: net.JoinHostPort(host, ports[0].HostPort), networks: slices.Sorted(maps.Keys(c.NetworkSettings.Networks))}, nil
}

// composeMaster is a Compose master. Its container keeps running after Close.
type composeMaster struct {
	container
	back chan<- *composeMaster // pool that Close returns it to; may be nil
}

func (l *composeMaster) Close(context.Context) error {
	if l.back != nil {
		l.back <- l
	}
	return nil
}

// Compose is a [Backend] that runs the cluster in [ComposeFile] and reuses its
// masters across tests.
type Compose struct {
	file, image, project string
	free                 chan *composeMaster
}

// NewCompose starts the cluster defined in file, using the given server image.
// The caller must close the result, even if there is an error.
func NewCompose(ctx context.Context, e *Engine, file, image string) (*Compose, error) {
	c := &Compose{file: file, image: image, project: e.network, free: make(chan *composeMaster, ComposeNodes)}
	if err := c.run(ctx, "up", "-d"); err != nil {
		return c, err
	}
	all, err := Composed(ctx, c.project)
	for _, n := range all {
		l := n.Server.(*composeMaster)
		l.back = c.free
		c.free <- l
	}
	return c, err
}

// Close stops the cluster and removes its containers and volumes.
func (c *Compose) Close(ctx context.Context) error { return c.run(ctx, "down", "-v", "--timeout", "1") }

// run runs a Compose command with docker-compose if it is installed, and with
// "docker compose" otherwise.
func (c *Compose) run(ctx context.Context, args ...string) error {
	command := []string{"docker-compose"}
	if _, err := exec.LookPath(command[0]); err != nil {
		command = []string{"docker", "compose"}
	}
	command = append(append(command, "-p", c.project, "-f", c.file), args...)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = append(os.Environ(), "QUORUMLOCK_IMAGE="+c.image)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(command, " "), err, out)
	}
	return nil
}

// Start implements [Backend]. It takes a master from the pool, waiting until
// one is free or ctx is done, and resumes or starts it if necessary. Data from
// earlier tests is not cleared. Start fails unless durable is true.
func (c *Compose) Start(ctx context.Context, durable bool) (Server, error) {
	if !durable {
		return nil, fmt.Errorf("%s provides only durable masters", ComposeFile)
	}
	select {
	case l := <-c.free:
		return l, l.repair(ctx)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// repair resumes or starts a master that a failed test left paused or stopped.
func (l *composeMaster) repair(ctx context.Context) error {
	state, err := l.state(ctx)
	switch {
	case err != nil:
	case state == "paused":
		err = l.Resume(ctx)
	case state != "running":
		err = do(ctx, "start", l.id)
	}
	if err == nil {
		err = waitReady(ctx, l.addr)
	}
	if err != nil {
		return err
	}
	// Use the same keepalive interval as the other backends.
	admin := Client(l.addr)
	defer admin.Close()
	return admin.ConfigSet(ctx, "tcp-keepalive", "1").Err()
}
