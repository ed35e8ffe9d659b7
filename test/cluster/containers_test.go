package cluster

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/nodes"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// The container tests use defaultImages, which "make images" builds, unless the
// environment variable imagesVariable lists others. They never pull an image.
const (
	imagesVariable = "QUORUMLOCK_IMAGES"
	defaultImages  = "quorumlock-test/redis:7.0 quorumlock-test/redis:8.0 quorumlock-test/valkey:9"
)

// engine connects to Docker for the duration of the test. It skips or fails the
// test if Docker is unavailable.
func engine(t *testing.T) *nodes.Engine {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	e, err := nodes.NewEngine(ctx)
	if err != nil {
		proc.Require(t, "Docker", err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		if err := e.Close(ctx); err != nil {
			t.Error(err)
		}
	})
	return e
}

// images returns the images to test. It skips or fails the test if one is
// missing.
func images(t *testing.T, e *nodes.Engine) []string {
	t.Helper()
	names := strings.Fields(cmp.Or(os.Getenv(imagesVariable), defaultImages))
	for _, name := range names {
		if err := e.Has(t.Context(), name); err != nil {
			proc.Require(t, "Redis image", fmt.Errorf("%s not found (run `make images` or set %s): %w", name, imagesVariable, err))
		}
	}
	return names
}

// containers returns one backend for each image.
func containers(t *testing.T) (several []backend) {
	t.Helper()
	e := engine(t)
	for _, image := range images(t, e) {
		c := nodes.Containers{Engine: e, Image: image, Run: startContainer}
		several = append(several, backend{onContainers, c, c})
	}
	return several
}

// compose starts the cluster in docker-compose.cluster.yml with the last of the
// test images.
func compose(t *testing.T) []backend {
	t.Helper()
	e := engine(t)
	all := images(t, e)
	image := all[len(all)-1]
	requireCompose(t)
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	c, err := nodes.NewCompose(ctx, e, "../../docker-compose.cluster.yml", image)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		if err := c.Close(ctx); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return []backend{{onCompose, c, nodes.Containers{Engine: e, Image: image, Run: startContainer}}}
}

// requireCompose skips or fails the test unless Compose is installed and the
// ports of docker-compose.cluster.yml are free.
func requireCompose(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("docker-compose"); err != nil && exec.Command("docker", "compose", "version").Run() != nil {
		proc.Require(t, "Docker Compose", exec.ErrNotFound)
	}
	for i := range nodes.ComposeNodes {
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", 7101+i))
		if err != nil {
			proc.Require(t, "free ports for "+nodes.ComposeFile, err)
		}
		l.Close()
	}
}
