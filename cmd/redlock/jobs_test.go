//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

func TestExecSkipsTickOnHostWithSlowClock(t *testing.T) {
	redisproc.RequireClock(t)
	h := newUnusedHost(t, redisproc.Options{SkewedClock: true})
	const tick = `redlock exec -max-ttl 2m -wait 1m -at-least 5m k -- echo ran`
	h.skipQuarantine("")
	h.check(tick, 0, "ran")
	for _, s := range h.servers {
		h.must(s.StepClock(3 * time.Minute))
	}
	h.check(`redlock exec other -- true`, exitNoQuorum, "ahead of this machine's clock")
	h.check(tick, exitHeld, "")
}

func TestExecSkipsTickAfterWaitingLongerThanHold(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	h := newHost(t)
	proxies, nodes := h.startProxies()
	for _, p := range proxies {
		p.Cut()
	}
	const tick = `redlock exec -wait 1m -at-least 1s k `
	late := h.start(`exec ` + tick + `-v -nodes '` + nodes + `' -- true`)
	late.awaitOutput("waiting")
	late.signal(syscall.SIGSTOP) // so that its retries are more than a hold apart
	h.check(tick+`-- sleep 1.5`, 0, "")
	for _, p := range proxies {
		p.Heal()
	}
	late.signal(syscall.SIGCONT)
	late.check(exitHeld, `skipped: "k" started`)
	h.check(tick+`-- true`, 0, "")
}

func TestExecRepeatsUntilSuccess(t *testing.T) {
	h := newHost(t)
	const every = `redlock exec -every 32d k `
	h.check(every+`-- sh -c 'exit 3'`, 3, "")
	h.check(every+`-- sh -c 'trap "exit 0" TERM; kill $PPID; `+linger+`' 2>/dev/null`, 0, "")
	h.check(`redlock locks | tr -s ' '`, 0, "success – –")
	if t.Failed() {
		return
	}
	holder, _ := h.hold("-every 32d")
	h.check(every+`-wait 0 -- echo ran`, exitHeld, "held by")
	waiter := h.start(every + `-v -fair -- true`)
	waiter.awaitOutput("waiting")
	holder.signal(syscall.SIGTERM)
	holder.check(143, "")
	waiter.check(0, "acquired")
	h.check(every+`-v -- false`, exitHeld, `to rerun the job, use "redlock exec" without`)
	h.check(`redlock exec -wait 1m k -- echo ran`, 0, "ran")
	h.check(every+`-- echo ran`, exitHeld, "")
	h.check(every+`-E 0 -v -- false`, 0, `skipped: "k" succeeded`)
	h.start(`exec ` + every + `-nodes unix:///missing -- true`).awaitOutput("no quorum")
}

func TestExecCompletesEachPeriodAlthoughHostsAreKilled(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	h := newHost(t)
	// A child of the script does the work. The first run of a period lasts until it is killed.
	h.write("job", `(
		for i in 1 2 3 4 5; do echo $PPID >>log$1; sleep 0.02; done
		[ -e first$1 ] && exit
		echo $PPID >first$1
		while [ -e redlock ]; do echo $PPID >>log$1; sleep 0.02; done
	); echo done >>log$1`)
	for period := range 20 {
		var hosts []*script
		for range 3 {
			hosts = append(hosts, h.start(fmt.Sprint(`sleep 1; exec redlock exec -fenced -ttl 3s -every 1s -E 0 -v k -- sh job `, period)))
		}
		first := h.awaitNumber(fmt.Sprint("first", period))
		h.must(syscall.Kill(first, syscall.SIGKILL))
		for _, s := range hosts {
			if s.Process.Pid != first {
				s.check(0, "redlock: ")
			}
		}
		if got := slices.Compact(strings.Fields(h.read(fmt.Sprint("log", period)))); len(got) != 3 || got[0] != strconv.Itoa(first) || got[2] != "done" {
			t.Fatalf("period %d: the log is %q, want the killed host, one other, and done", period, got)
		}
		if period == 9 {
			h.must(h.servers[0].Kill())
		}
	}
}

func TestLocksShowsJobsAndFreeClearsThem(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	h := newHost(t, "p:")
	const tick = `redlock exec -prefix p: -at-least 1h 'a job' -- `
	h.check(tick+`false`, 1, "")
	h.check(`redlock locks -match 'p:a job' | tr -s ' '`, 0, "1h0m0s 3 of 3\n success – – – –\n")
	h.check(`redlock free 'a job' -yes`, 1, "similar key:  'p:a job'")
	h.check(`echo n | redlock free 'p:a job'`, 1, "nothing was freed")
	h.check(`echo n | redlock free 'p:a job'`, 1, "To rerun the job")
	h.check(tick+`true`, exitHeld, "")
	h.check(`echo y | redlock free 'a job' -prefix p:`, 0, "cleared on all nodes")
	h.check(`redlock locks`, 0, "no locks")
	h.check(tick+`sh -c 'sleep 0.2; echo $PPID >pid'`, 0, "")

	h.check(`redlock locks -json list`, 0, "success")
	type record struct {
		Age  float64 `json:"age_ms"`
		Hold float64 `json:"hold_ms"`
		Name string
	}
	var list struct {
		Jobs []struct {
			Key     string
			Start   record `json:"last_start"`
			Success record `json:"last_success"`
		}
	}
	h.must(json.Unmarshal([]byte(h.read("list")), &list))
	if j := list.Jobs; len(j) != 1 || j[0].Key != "p:a job" || j[0].Start.Hold != 3.6e6 || j[0].Start.Age < j[0].Success.Age+100 ||
		!strings.HasSuffix(j[0].Success.Name, fmt.Sprintf("[%d]", h.awaitNumber("pid"))) {
		t.Errorf("locks lists %+v", j)
	}

	h.check(`redlock free 'p:a job:quorumlock:start' -yes`, 0, "cleared on all nodes")
	h.check(tick+`true`, 0, "")
	h.check(`redlock free 'p:a job:hold' -yes`, 0, "cleared on all nodes")
	h.check(tick+`redlock free 'p:a job' -yes`, exitLost, "freed on") // a running job loses only its lock
	h.check(tick+`true`, exitHeld, "")
	h.must(h.servers[0].Kill())
	h.check(`redlock free 'p:a job' -yes`, 1, "record may remain")
}

// The commands of the crontab, the systemd unit and the CronJob run under the documented ACL.
func TestDocumentedSchedules(t *testing.T) {
	h := newHost(t)
	find := func(page, pattern string) [][]string {
		text, err := os.ReadFile("../../docs/" + page)
		h.must(err)
		return regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1)
	}
	acl := []any{"acl", "setuser", "default", "resetkeys", "-@all"}
	for rule := range strings.FieldsSeq(find("operations.md", `ACL SETUSER locker on >password (.*)`)[0][1]) {
		acl = append(acl, rule)
	}
	for i := range h.servers {
		h.must(h.client(i).Do(t.Context(), acl...).Err())
	}
	commands := find("jobs.md", `redlock,? (exec,? -.*) --,? /`)
	if len(commands) != 4 {
		t.Fatalf("found %q, want 4 commands", commands)
	}
	for i, command := range commands {
		flags := fmt.Sprintf(" -max-ttl 2m -prefix lock:%d:", i)
		line := "redlock " + strings.ReplaceAll(command[1], ",", "") + flags + " -- echo ran"
		h.check("redlock init -unused"+flags, 0, "locks can be acquired")
		want := "0 75 75 ran." // the skips print nothing
		if strings.Contains(line, " -E ") {
			want = "0 0 0 ran."
		}
		h.check(`for host in 1 2 3; do { `+line+`; echo $?; } & done 2>&1 | sort | xargs | tr '\n' .`, 0, want)
	}
}

func TestExecRepeatsRunWhoseLockWasFreed(t *testing.T) {
	h := newHost(t)
	for _, flag := range []string{"every", "at-least"} {
		run := fmt.Sprintf(`redlock exec -ttl 30s -%s 1h %[1]s -- sh -c 'touch began-%[1]s; until [ -e end-%[1]s ]; do sleep 0.01; done'`, flag)
		holder := h.start(run)
		h.start(`until [ -e began-`+flag+` ]; do sleep 0.01; done`).check(0, "")
		for i := range h.servers {
			h.must(h.client(i).Del(t.Context(), flag).Err())
		}
		h.write("end-"+flag, "")
		holder.check(exitLost, "no longer holds")
		h.check(`redlock exec -every 1h `+flag+` -- echo ran`, 0, "ran")
	}
}

func TestExecFailsIfOnlyLongerHoldBlocksTick(t *testing.T) {
	h := newHost(t)
	const tick = `redlock exec -E 0 -wait 1m -at-least 100ms k -- echo ran`
	h.check(`redlock exec -at-least 12h k -- sleep 1`, 0, "")
	h.check(tick, 2, `hold of 12h0m0s blocks this call, whose hold is 100ms: once all hosts use the shorter hold, end the longer one with "redlock free KEY"`)
	h.check(`redlock exec -E 0 -at-least 12h k -- echo ran`, 0, "")
	h.check(`redlock free k -yes`, 0, "cleared on all nodes")
	h.check(tick, 0, "ran")
}

func TestStoppedExecDoesNotStartAfterItsWait(t *testing.T) {
	if testing.Short() {
		t.Skip("depends on timing")
	}
	h := newHost(t)
	holder, _ := h.hold("")
	late := h.start(`exec redlock exec -v -wait 3s k -- touch ran`)
	late.awaitOutput("waiting")
	late.signal(syscall.SIGSTOP)
	h.write("go", "")
	holder.check(0, "")
	time.Sleep(4100 * time.Millisecond)
	late.signal(syscall.SIGCONT)
	late.Wait()
	if status := late.ProcessState.ExitCode(); status != exitHeld && status != exitNoQuorum { // a request may have timed out
		t.Errorf("got status %d and %q, want it to give up", status, late.output)
	}
	h.check(`test ! -e ran`, 0, "")
}

// Each name is freed twice: the second time, its job has gone.
func TestFreeKeepsJobWhoseKeyIsNamedLikeAnotherJob(t *testing.T) {
	h := newHost(t)
	h.check("redlock exec -every 1h a -- true", 0, "")
	for i := range h.servers {
		h.client(i).Del(t.Context(), "a:hold", "a:quorumlock:start")
	}
	for _, name := range []string{"a:hold", "a:quorumlock:start"} {
		h.check("redlock exec -every 1h "+name+" -- true", 0, "")
		h.check("redlock free -yes "+name, 0, "cleared on all nodes")
		h.check("redlock free -yes "+name, 1, "redlock: ")
	}
	h.check("redlock free -yes a", 0, "cleared on all nodes")
}
