package output

import (
	"cmp"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/host"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/peer"
)

// Heading holds the fields that every report starts with.
type Heading struct {
	Started     time.Time `json:"started"`     // when the command started
	Interrupted bool      `json:"interrupted"` // whether it was stopped early
	Software    Software  `json:"software"`    // versions under test
	Machine     Machine   `json:"machine"`     // host that ran the command
}

// NewHeading returns the heading for a report that starts now.
func NewHeading() Heading {
	return Heading{Started: time.Now(), Software: CurrentSoftware(), Machine: thisMachine()}
}

// Banner returns the opening lines of a text report.
func (h Heading) Banner() string {
	return fmt.Sprintf("redlock-bench %s\n\nmachine   %v\nlibrary   quorumlock %s, go-redis %s\n",
		h.Software.Bench, h.Machine, h.Software.Library, h.Software.GoRedis)
}

// Machine describes the host that a benchmark ran on.
type Machine struct {
	CPUs       int    `json:"cpus"`             // number of usable logical CPUs
	CPU        string `json:"cpu,omitempty"`    // model name, if known
	GOMAXPROCS int    `json:"gomaxprocs"`       // value of runtime.GOMAXPROCS
	OS         string `json:"os"`               // runtime.GOOS
	Arch       string `json:"arch"`             // runtime.GOARCH
	Kernel     string `json:"kernel,omitempty"` // kernel version, if known
	Go         string `json:"go"`               // Go version
}

// thisMachine describes the host on which this process runs.
func thisMachine() Machine {
	m := Machine{
		CPUs: runtime.NumCPU(), GOMAXPROCS: runtime.GOMAXPROCS(0), OS: runtime.GOOS, Arch: runtime.GOARCH, Go: runtime.Version(),
	}
	if all, err := cpu.Info(); err == nil && len(all) > 0 {
		m.CPU = all[0].ModelName
	}
	m.Kernel, _ = host.KernelVersion()
	return m
}

// String returns a one-line description of m.
func (m Machine) String() string {
	return fmt.Sprintf("%d CPUs (%s), GOMAXPROCS %d, %s/%s %s, %s", m.CPUs, cmp.Or(m.CPU, "unknown"), m.GOMAXPROCS, m.OS, m.Arch, m.Kernel, m.Go)
}

// Software lists the versions that a benchmark was built from.
type Software struct {
	Bench   string `json:"redlock_bench"`    // redlock-bench version
	Commit  string `json:"commit,omitempty"` // Git commit, if known
	Library string `json:"quorumlock"`       // quorumlock version
	GoRedis string `json:"go_redis"`         // go-redis version
}

// CurrentSoftware returns the versions in this executable. The result is cached,
// because finding the commit may require running git.
var CurrentSoftware = sync.OnceValue(func() Software {
	s := Software{
		Bench: "unknown", Library: peer.Version("github.com/quorumlock/quorumlock"), GoRedis: peer.Version("github.com/redis/go-redis/v9"),
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		s.Bench, s.Commit = info.Main.Version, commitOf(info)
	}
	if s.Commit == "" {
		s.Commit = sourceCommit()
	}
	return s
})

// pseudoCommit matches the commit hash in a module pseudo-version.
var pseudoCommit = regexp.MustCompile(`[.-]\d{14}-([0-9a-f]{12})(?:\+|$)`)

// modifiedSuffix is appended to the commit hash if the working tree has uncommitted changes.
const modifiedSuffix = ", with changes"

// commitOf returns the commit recorded in info, or "" if none is, as with go run or -buildvcs=false.
func commitOf(info *debug.BuildInfo) string {
	commit, changed := "", false
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			commit = s.Value
		case "vcs.modified":
			changed = s.Value == "true"
		}
	}
	if found := pseudoCommit.FindStringSubmatch(info.Main.Version); commit == "" && found != nil {
		commit = found[1]
	}
	if commit != "" && changed {
		commit += modifiedSuffix
	}
	return commit
}

// sourceCommit returns the current HEAD of the Git checkout that this program
// was built from, or "" if that checkout is unavailable.
func sourceCommit() string {
	_, file, _, _ := runtime.Caller(0)
	if !filepath.IsAbs(file) { // built with -trimpath
		return ""
	}
	git := func(args ...string) (string, error) {
		out, err := exec.Command("git", append([]string{"-C", filepath.Dir(file)}, args...)...).Output()
		return strings.TrimSpace(string(out)), err
	}
	// The module cache may be inside an unrelated repository, so check that this file is tracked.
	if _, err := git("ls-files", "--error-unmatch", filepath.Base(file)); err != nil {
		return ""
	}
	commit, err := git("rev-parse", "HEAD")
	if err != nil {
		return ""
	}
	if changed, err := git("status", "--porcelain", "--untracked-files=no"); err != nil || changed != "" {
		commit += modifiedSuffix
	}
	return commit
}
