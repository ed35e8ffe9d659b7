//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package child

import (
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// A descendant describes a process that descends from this one.
type descendant struct {
	pid, parent, group, session int  // the IDs of the process, its parent, its process group and its session
	stopped                     bool // suspended by a signal such as SIGSTOP
}

// members returns the processes in the command's group, and in the groups that it has
// created, as timeout, interactive shells and redlock itself do. Daemons are not members,
// because they start their own session. The result is nil except on Linux.
func (p *Process) members() []descendant {
	session, _ := unix.Getsid(0)
	return slices.DeleteFunc(findDescendants(p.inherited), func(d descendant) bool {
		return d.session != session || d.group == ownGroup()
	})
}

// ownsGroup reports whether the terminal may be taken back from a process group: it is the
// command's, one that the command has created, or has no processes left.
func (p *Process) ownsGroup(group int) bool {
	return group == p.pid || group > 1 &&
		(slices.ContainsFunc(p.members(), func(d descendant) bool { return d.group == group }) || syscall.Kill(-group, 0) == syscall.ESRCH)
}

// signalOtherGroups sends sig, SIGKILL or SIGSTOP, to the command's descendants in other groups of
// the session, and returns their IDs. SIGSTOP skips those that are already stopped.
func (p *Process) signalOtherGroups(sig syscall.Signal) (pids []int) {
	for range 5 { // repeat, because a process may fork before it gets the signal
		before := len(pids)
		for _, d := range p.members() {
			if d.group != p.pid && (sig == syscall.SIGKILL || !d.stopped) && !slices.Contains(pids, d.pid) {
				syscall.Kill(d.pid, sig)
				pids = append(pids, d.pid)
			}
		}
		if len(pids) == before {
			break
		}
	}
	return pids
}

// signalOrphans sends sig to the descendants outside the command's group that this process adopted
// when their parents exited. The others are left to their parents, so that they do not get sig twice.
func (p *Process) signalOrphans(sig syscall.Signal) {
	for _, d := range p.members() {
		if d.group != p.pid && d.parent == os.Getpid() {
			syscall.Kill(d.pid, sig)
		}
	}
}
