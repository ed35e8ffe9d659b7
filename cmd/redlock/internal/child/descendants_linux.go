package child

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// findDescendants returns this process's descendants, except the subtrees and groups of
// the processes in skip.
func findDescendants(skip []descendant) (found []descendant) {
	var info unix.Siginfo
	if unix.Waitid(unix.P_ALL, 0, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) == unix.ECHILD {
		return nil // no need to read every process
	}
	children := make(map[int][]descendant)
	for _, p := range readProcesses() {
		if !slices.ContainsFunc(skip, func(s descendant) bool { return s.pid == p.pid || s.group == p.group }) {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	found = children[os.Getpid()]
	for i := 0; i < len(found); i++ {
		parent := found[i].pid
		found = append(found, children[parent]...)
		delete(children, parent) // the files are not a snapshot, so they could form a cycle
	}
	return found
}

// findMarked returns the processes in session that were started with the entry envMark in their environment.
// The guardian finds the command's processes with it, because it works even after their ancestors have died.
func findMarked(envMark string, session int) []descendant {
	return slices.DeleteFunc(readProcesses(), func(p descendant) bool {
		if p.session != session {
			return true
		}
		env, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.pid)) // empty if it has exited or is another user's
		return !bytes.Contains(env, []byte(envMark))
	})
}

// readProcesses returns all visible processes. It returns nil if /proc is missing or belongs to
// another PID namespace.
func readProcesses() (all []descendant) {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return nil
	}
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + entry.Name() + "/stat") // empty if the process has exited
		afterName := stat[bytes.LastIndexByte(stat, ')')+1:]
		p, state := descendant{pid: pid}, ' '
		if _, err := fmt.Sscanf(string(afterName), " %c %d %d %d", &state, &p.parent, &p.group, &p.session); err == nil {
			p.stopped = state == 'T'
			all = append(all, p)
		}
	}
	return all
}
