package child

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
)

// A processInfo is the start of the file /proc/PID/stat.
type processInfo struct {
	state                  rune
	parent, group, session int
}

// findDescendants returns the live descendants that are in this process's session but
// not in its group.
func findDescendants() (found []descendant) {
	all := readProcesses()
	self, ok := all[os.Getpid()]
	if !ok {
		return nil
	}
	children := make(map[int][]int)
	for pid, p := range all {
		children[p.parent] = append(children[p.parent], pid)
	}
	for queue := []int{os.Getpid()}; len(queue) > 0; queue = queue[1:] {
		pid := queue[0]
		queue = append(queue, children[pid]...)
		delete(children, pid) // the files are not a snapshot, so they could form a cycle
		if p := all[pid]; p.session == self.session && p.group != self.group && p.state != 'Z' {
			found = append(found, descendant{pid, p.group, p.state == 'T'})
		}
	}
	return found
}

// readProcesses returns the visible processes by ID. It returns nil if /proc is missing
// or belongs to another PID namespace.
func readProcesses() map[int]processInfo {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return nil
	}
	entries, _ := os.ReadDir("/proc")
	all := make(map[int]processInfo)
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + entry.Name() + "/stat") // empty if the process has exited
		afterName := stat[bytes.LastIndexByte(stat, ')')+1:]
		var p processInfo
		if _, err := fmt.Sscanf(string(afterName), " %c %d %d %d", &p.state, &p.parent, &p.group, &p.session); err == nil {
			all[pid] = p
		}
	}
	return all
}
