package pgproc

import (
	"cmp"
	"errors"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// installPatterns lists install locations of initdb that are usually not in PATH:
// Debian, PostgreSQL's Red Hat packages, Homebrew (ARM and Intel) and
// Postgres.app.
var installPatterns = []string{
	"/usr/lib/postgresql/*/bin/initdb",
	"/usr/pgsql-*/bin/initdb",
	"/opt/homebrew/opt/postgresql@*/bin/initdb",
	"/usr/local/opt/postgresql@*/bin/initdb",
	"/Applications/Postgres.app/Contents/Versions/*/bin/initdb",
}

// Find returns the directory that contains the PostgreSQL executables. It looks
// for initdb in PATH, then picks the highest version in the usual install
// locations.
func Find() (string, error) {
	if path, err := exec.LookPath("initdb"); err == nil {
		// If initdb is a symlink, postgres is next to its target.
		path, err = filepath.EvalSymlinks(path)
		return filepath.Dir(path), err
	}
	var found []string
	for _, place := range installPatterns {
		there, err := filepath.Glob(place)
		if err != nil {
			return "", err
		}
		found = append(found, there...)
	}
	if len(found) == 0 {
		return "", errors.New("initdb not found in PATH or in the usual install locations, such as /usr/lib/postgresql/*/bin")
	}
	return filepath.Dir(slices.MaxFunc(found, func(a, b string) int { return cmp.Compare(version(a), version(b)) })), nil
}

// version returns the major version in an install path, such as 15 for
// /usr/lib/postgresql/15/bin/initdb or /usr/pgsql-15/bin/initdb. It returns 0
// if the version is not an integer.
func version(path string) int {
	name := filepath.Base(filepath.Dir(filepath.Dir(path)))
	v, _ := strconv.Atoi(name[strings.LastIndexAny(name, "@-")+1:])
	return v
}

// Require skips the test if PostgreSQL is not installed. If the environment
// variable CI is "true", it fails the test instead.
func Require(tb proc.TB) {
	tb.Helper()
	_, err := Find()
	proc.Require(tb, "PostgreSQL", err)
}
