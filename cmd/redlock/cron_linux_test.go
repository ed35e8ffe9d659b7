package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

func TestCronRecipeEndsAndReportsHungJob(t *testing.T) {
	version, _ := exec.Command("timeout", "--version").Output()
	before91 := regexp.MustCompile(`coreutils\) (8\.|9\.0\b)`)
	if !strings.Contains(string(version), "GNU") {
		proc.Require(t, "GNU timeout", exec.ErrNotFound)
	}
	page, err := os.ReadFile("../../docs/jobs.md")
	if err != nil {
		t.Fatal(err)
	}
	entries := regexp.MustCompile(` shop  (.*) -- /opt/shop/`).FindAllStringSubmatch(string(page), -1)
	if len(entries) != 2 {
		t.Fatalf("found %q, want 2 crontab entries", entries)
	}
	for i, entry := range entries {
		line := "exec " + strings.Replace(entry[1], "-at-least 5m", "-at-least 100ms", 1) + " -max-ttl 2m -- "
		t.Run(fmt.Sprint(i, " exits with 0 on SIGTERM"), func(t *testing.T) {
			newHost(t).checkHungJob(line, "sleep 0.1 && echo cleaned; exit 0", 124, "sending signal TERM", "cleaned")
		})
		t.Run(fmt.Sprint(i, " ignores SIGTERM"), func(t *testing.T) {
			if testing.Short() {
				t.Skip("slow") // the lock must expire
			}
			killed := 137
			if before91.Match(version) {
				killed = 124
			}
			newHost(t).checkHungJob(strings.Replace(line, "-k 5m", "-k 0.1s", 1), "", killed, "sending signal KILL")
		})
	}
}

// checkHungJob appends a job that hangs, with the given trap for SIGTERM, to a crontab's
// command. It checks the status and output at the limit, and that another host runs the job.
func (h *host) checkHungJob(line, trap string, status int, outputs ...string) {
	h.write("job", `trap "" ALRM; trap "`+trap+`" TERM; echo $$ >pid; `+linger)
	hung := h.start(line + "sh job")
	pid := h.awaitNumber("pid")
	// SIGALRM is how timeout's timer expires. A short limit could end before the job began.
	hung.signal(syscall.SIGALRM)
	for _, output := range outputs {
		hung.check(status, output)
	}
	h.awaitState(pid, 'Z')
	next := line + `sh -c 'echo ran >log'`
	if !strings.Contains(line, "-E 0") {
		next = "(" + next + ") || [ $? = 75 ]" // the status of a skip
	}
	poll.Until(h, "a run on another host", func() bool {
		h.check(next, 0, "")
		return h.read("log") != ""
	})
}
