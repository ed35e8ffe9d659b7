package cluster

import (
	"context"
	"net/netip"
	"os"
	"strconv"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/log"

	"github.com/quorumlock/quorumlock/internal/harness/nodes"
)

func init() {
	// Ryuk, the cleanup container, needs a registry, which may be unreachable.
	// Automatic host detection fails when the tests themselves run in a
	// container.
	os.Setenv("TESTCONTAINERS_RYUK_DISABLED", "true")
	os.Setenv("TESTCONTAINERS_HOST_OVERRIDE", "127.0.0.1")
	log.SetDefault(silent{})
}

// silent is a logger that discards the verbose output of testcontainers.
type silent struct{}

func (silent) Printf(string, ...any) {}

// startContainer creates and starts a container and returns its ID.
func startContainer(ctx context.Context, w nodes.Wanted) (id string, err error) {
	inside := w.Port + "/tcp"
	c, err := testcontainers.GenericContainer(ctx, testcontainers.GenericContainerRequest{
		ContainerRequest: testcontainers.ContainerRequest{
			Image:          w.Image,
			Cmd:            w.Command,
			ExposedPorts:   []string{inside},
			Networks:       []string{w.Network},
			Labels:         map[string]string{w.Label: nodes.RunID()},
			ConfigModifier: func(c *container.Config) { c.Volumes = map[string]struct{}{w.Volume: {}} },
			HostConfigModifier: func(h *container.HostConfig) {
				h.PortBindings = network.PortMap{network.MustParsePort(inside): {
					{HostIP: netip.MustParseAddr("127.0.0.1"), HostPort: strconv.Itoa(w.Publish)},
				}}
			},
		},
		Started: true,
	})
	if c != nil {
		id = c.GetContainerID()
	}
	return id, err
}
