package redisproc

import (
	"cmp"
	"os"
	"path/filepath"
	"strconv"
)

// memberOptions holds the settings that only members of a group use.
type memberOptions struct {
	password string
	certs    *certificates // if non-nil, the port accepts only TLS
	config   string        // initial contents of the configuration file, if any
	sentinel bool

	relayPort, busPort string // announced in place of the server's own ports, if not empty
}

// announcedPort returns the port at which the group's other processes reach s.
func (s *Server) announcedPort() string { return cmp.Or(s.relayPort, strconv.Itoa(s.port)) }

// arguments returns the server's command-line arguments.
func (s *Server) arguments() (args []string) {
	if s.config != "" {
		args = append(args, s.configPath())
	}
	if port := strconv.Itoa(s.port); s.certs == nil {
		args = append(args, "--port", port)
	} else {
		args = append(args, "--port", "0", "--tls-port", port)
		args = append(args, s.certs.arguments()...)
	}
	args = append(args,
		"--bind", "127.0.0.1", "--protected-mode", "yes",
		"--save", "", "--appendonly", "no",
		"--dir", s.dir, "--daemonize", "no", "--logfile", "")
	if s.socket != "" {
		args = append(args, "--unixsocket", s.socket)
	}
	if s.password != "" {
		args = append(args, "--requirepass", s.password)
	}
	args = append(args, s.args...)
	if s.sentinel {
		args = append(args, "--sentinel")
	}
	return args
}

func (s *Server) configPath() string { return filepath.Join(s.dir, "redis.conf") }

// writeConfig creates the configuration file if the server needs one. It keeps an
// existing file, in which the server may have recorded a failover.
func (s *Server) writeConfig() error {
	if _, err := os.Stat(s.configPath()); err == nil || s.config == "" {
		return nil
	}
	return os.WriteFile(s.configPath(), []byte(s.config), 0o600)
}
