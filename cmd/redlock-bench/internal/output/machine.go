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

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/rival"
)

// Heading holds the fields that every report starts with.
type Heading struct {
	Started     time.Time `json:"started"`
	Interrupted bool      `json:"interrupted"`
	Software    Software  `json:"software"`
	Machine     Machine   `json:"machine"`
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
	CPUs       int    `json:"cpus"`
	CPU        string `json:"cpu,omitempty"`
	GOMAXPROCS int    `json:"gomaxprocs"`
	OS         string `json:"os"`
	Arch       string `json:"arch"`
	Kernel     string `json:"kernel,omitempty"`
	Go         string `json:"go"`
}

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

func (m Machine) String() string {
	return fmt.Sprintf("%d CPUs (%s), GOMAXPROCS %d, %s/%s %s, %s", m.CPUs, cmp.Or(m.CPU, "unknown"), m.GOMAXPROCS, m.OS, m.Arch, m.Kernel, m.Go)
}

// Software lists the versions that a benchmark was built from.
type Software struct {
	Bench   string `json:"redlock_bench"`
	Commit  string `json:"commit,omitempty"`
	Library string `json:"quorumlock"`
	GoRedis string `json:"go_redis"`
}

// CurrentSoftware returns the versions in this executable. The result is cached,
// because finding the commit may require running git.
var CurrentSoftware = sync.OnceValue(func() Software {
	s := Software{
		Bench: "unknown", Library: rival.Version("github.com/quorumlock/quorumlock"), GoRedis: rival.Version("github.com/redis/go-redis/v9"),
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		s.Bench, s.Commit = info.Main.Version, commitOf(info)
	}
	if s.Commit == "" {
		s.Commit = sourceCommit()
	}
	return s
})

// pseudoCommit finds the commit in the version of a module that has no tag there.
var pseudoCommit = regexp.MustCompile(`[.-]\d{14}-([0-9a-f]{12})(?:\+|$)`)

// changes is said of a commit with something else on top.
const changes = ", with changes"

// commitOf is the commit that a program was built from, "" if its build did not note that:
// go run and -buildvcs=false do not.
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
		commit += changes
	}
	return commit
}

// sourceCommit is the commit that the sources of this program are at now, where they are
// still in a repository on this machine.
func sourceCommit() string {
	_, file, _, _ := runtime.Caller(0)
	if !filepath.IsAbs(file) { // built with -trimpath
		return ""
	}
	git := func(args ...string) (string, error) {
		out, err := exec.Command("git", append([]string{"-C", filepath.Dir(file)}, args...)...).Output()
		return strings.TrimSpace(string(out)), err
	}
	// A module in the cache may lie in somebody's repository, which does not know the file.
	if _, err := git("ls-files", "--error-unmatch", filepath.Base(file)); err != nil {
		return ""
	}
	commit, err := git("rev-parse", "HEAD")
	if err != nil {
		return ""
	}
	if changed, err := git("status", "--porcelain", "--untracked-files=no"); err != nil || changed != "" {
		commit += changes
	}
	return commit
}
