package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

const (
	buildScript   = "test/cluster/image/build"
	officialImage = "redis:8"
)

// A server is a version of Redis or Valkey that buildScript can obtain.
type server struct {
	name        string // also its directory in the cache
	source, pkg string // the arguments of buildScript
	image       string // the tag of the image built from it, if any
}

var (
	// If no server is installed, the runner uses hostServer or, if that cannot
	// be obtained, dockerServer.
	hostServer   = server{"redis", "host", "redis-server", "quorumlock-test/redis:host"}
	dockerServer = server{"redis-docker", "docker", officialImage, ""}

	redis60 = server{"redis-6.0", "bullseye", "redis-server", ""}
	redis70 = server{"redis-7.0", "bookworm", "redis-server", "quorumlock-test/redis:7.0"}
	redis80 = server{"redis-8.0", "trixie", "redis-server", "quorumlock-test/redis:8.0"}
	valkey  = server{"valkey", "sid", "valkey-server", "quorumlock-test/valkey:9"}

	matrixServers = []server{redis60, redis80, valkey}
	matrixImages  = []server{redis70, redis80, valkey}
)

// setUpServer adds a server to PATH if none is installed.
func (r *runner) setUpServer(ctx context.Context) error {
	program, err := redisproc.Find()
	if err != nil && os.Getenv("REDIS_SERVER") != "" {
		return err
	}
	if err != nil {
		if program, err = r.unpack(ctx, hostServer, dockerServer); err != nil {
			r.lack("no Redis server: install redis-server or valkey-server", err)
			return nil
		}
		os.Setenv("PATH", os.Getenv("PATH")+string(os.PathListSeparator)+filepath.Dir(program))
	}
	version, err := output(ctx, program, "--version")
	if err != nil {
		return fmt.Errorf("%s --version: %w", program, err)
	}
	version, _, _ = strings.Cut(version, " sha=")
	r.use("server: " + version + ", " + program)
	return nil
}

// unpack returns the path to the executable of one of the given servers. It
// picks the first server that is in the user's cache or, if none is cached,
// unpacks the first that can be obtained.
func (r *runner) unpack(ctx context.Context, servers ...server) (program string, err error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	cache = filepath.Join(cache, "quorumlock")
	for _, s := range servers {
		if program, err := findProgram(ctx, filepath.Join(cache, s.name)); err == nil {
			return program, nil
		}
	}
	var reasons []string
	for _, s := range servers {
		dir := filepath.Join(cache, s.name)
		r.logf("unpacking %s (%s) into %s", s.pkg, s.source, dir)
		if _, err = output(ctx, "bash", buildScript, s.source, s.pkg, dir+"/"); err == nil {
			if program, err = findProgram(ctx, dir); err == nil {
				return program, nil
			}
		}
		if ctx.Err() != nil {
			return "", ctx.Err()
		}
		reasons = append(reasons, s.source+": "+err.Error())
	}
	return "", errors.New(strings.Join(reasons, "; "))
}

// findProgram returns the path to the server executable that buildScript
// unpacked into dir. It returns an error if the executable does not run.
func findProgram(ctx context.Context, dir string) (string, error) {
	program := filepath.Join(dir, "bin", "valkey-server")
	if _, err := os.Stat(program); err != nil {
		program = filepath.Join(dir, "bin", "redis-server")
	}
	_, err := output(ctx, program, "--version")
	return program, err
}

// setUpImages sets QUORUMLOCK_IMAGES if it is empty, and reports whether Docker
// is available.
func (r *runner) setUpImages(ctx context.Context, all bool) bool {
	probe, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if _, err := output(probe, "docker", "info"); err != nil {
		r.lack("no Docker: install or start it", err)
		return false
	}
	images := strings.Fields(os.Getenv("QUORUMLOCK_IMAGES"))
	if len(images) == 0 && all {
		for _, s := range matrixImages {
			if err := r.buildImage(ctx, s); err != nil {
				r.lack("no "+s.image+": needs Debian and its mirror", err)
				continue
			}
			images = append(images, s.image)
		}
	}
	if len(images) == 0 {
		image, err := r.anyImage(ctx)
		if err != nil {
			r.lack("no Redis image: name one in QUORUMLOCK_IMAGES", err)
			return true
		}
		images = []string{image}
	}
	os.Setenv("QUORUMLOCK_IMAGES", strings.Join(images, " "))
	r.use("images: " + strings.Join(images, ", "))
	return true
}

// anyImage returns a local image of a server. It builds or pulls one if necessary.
func (r *runner) anyImage(ctx context.Context) (string, error) {
	for _, image := range []string{officialImage, redis80.image} {
		if hasImage(ctx, image) {
			return image, nil
		}
	}
	buildErr := r.buildImage(ctx, hostServer)
	if buildErr == nil {
		return hostServer.image, nil
	}
	r.logf("pulling %s", officialImage)
	if _, err := output(ctx, "docker", "pull", officialImage); err != nil {
		return "", fmt.Errorf("build: %w; pull: %w", buildErr, err)
	}
	return officialImage, nil
}

// buildImage builds the image of s unless it exists.
func (r *runner) buildImage(ctx context.Context, s server) error {
	if hasImage(ctx, s.image) {
		return nil
	}
	r.logf("building the image %s", s.image)
	_, err := output(ctx, "bash", buildScript, s.source, s.pkg, s.image)
	return err
}

func hasImage(ctx context.Context, image string) bool {
	_, err := output(ctx, "docker", "image", "inspect", image)
	return err == nil
}

// removeContainers removes the containers, networks and volumes of the run with
// the given ID. Tests leave them behind if they are interrupted or time out.
func (r *runner) removeContainers(id string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	label, name := "label=quorumlock.test="+id, "name=quorumlock-test-"+id
	for _, step := range []struct{ list, remove string }{
		{"ps -aq -f " + label, "rm -fv"},
		{"ps -aq -f " + name, "rm -fv"},
		{"network ls -q -f " + name, "network rm"},
		{"volume ls -q -f " + name, "volume rm"},
	} {
		found, err := output(ctx, "docker", strings.Fields(step.list)...)
		if err == nil && found != "" {
			_, err = output(ctx, "docker", strings.Fields(step.remove+" "+found)...)
		}
		if err != nil {
			r.logf("cleaning up Docker: %v", err)
		}
	}
}
