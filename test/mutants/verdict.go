package main

import (
	"regexp"
	"strconv"
	"strings"
)

// A verdict is the result of testing one mutant.
type verdict struct {
	mutant
	found   string // the violated invariant or failed test that detected the mutant
	seeds   int    // number of seeds up to the first failure; 0 if the trial uses none
	why     string // why the mutant counts as undetected; empty if detected or skipped
	skipped string // test output, if the trial was skipped
}

func (v verdict) ok() bool { return v.why == "" }

var (
	seedLine  = regexp.MustCompile(`(?m)^\s+\w+\.go:\d+: seed (\d+):\n((?:\s+\t.*\n)+)`)
	failLine  = regexp.MustCompile(`(?m)^\s*--- FAIL: (\S+)`)
	moment    = regexp.MustCompile(`^at \S+: `)
	crashLine = regexp.MustCompile(`(?m)^(panic: .*|fatal error: .*)$`)
)

// judge returns the verdict for m, given its trial's output and exit status.
func (m mutant) judge(output string, status int) verdict {
	v := verdict{mutant: m}
	fail := failLine.FindAllStringSubmatch(output, -1)
	switch {
	case status == 0:
		v.why = "mutant survived " + m.command()
	case crashLine.MatchString(output):
		v.why = "tests crashed instead of reporting a failure: " + crashLine.FindString(output)
	case len(fail) == 0:
		v.why = "tests exited without a result:\n" + output
	case m.trial.seeds == 0:
		v.found = fail[len(fail)-1][1]
	default:
		m.judgeSwarm(output, &v)
	}
	return v
}

// judgeSwarm records in v the first failing seed in a swarm's output, and whether
// that seed violated one of the invariants in m.caught.
func (m mutant) judgeSwarm(output string, v *verdict) {
	seed := seedLine.FindStringSubmatch(output)
	if seed == nil {
		v.why = "swarm failed without naming a seed:\n" + output
		return
	}
	v.seeds, _ = strconv.Atoi(seed[1]) // seeds are counted from 1
	lines := strings.Split(strings.TrimSpace(seed[2]), "\n")
	for _, line := range lines {
		violated := violation(line)
		for _, id := range m.caught {
			if violated.id == id {
				v.found = id + ": " + violated.what
				return
			}
		}
	}
	v.why = "seed " + seed[1] + " violated an unexpected invariant: " + strings.TrimSpace(lines[0])
}

// An invariant maps the simulator's violation messages to an ID and a summary.
type invariant struct {
	id, what string
	pattern  *regexp.Regexp
}

var invariants = []invariant{
	{"C1", "a handover is repeated or altered", regexp.MustCompile(`^token used twice|^TakeOver changed|took over \S+ after`)},
	{"C2", "no caller acquires a free key", regexp.MustCompile(`no winner`)},
	{"C3", "an error names the wrong cause", regexp.MustCompile(`wrong cause`)},
	{"C4", "functions overlap under one lock", regexp.MustCompile(`^functions overlap`)},
	{"J1", "a job is repeated", regexp.MustCompile(`repeated the job`)},
	{"J2", "a job goes missing", regexp.MustCompile(`^the job went missing`)},
	{"J3", "a holder gets too little notice", regexp.MustCompile(`got less than \S+ of notice`)},
	{"I1", "two clients hold a key", regexp.MustCompile(`^two holders`)},
	{"I1", "a context outlives its lease", regexp.MustCompile(`before \S+ context was canceled$`)},
	{"I1", "an ended lease is valid again", regexp.MustCompile(`ended lease on`)},
	{"I12", "a waiter never acquires", regexp.MustCompile(`a waiter never acquired`)},
	{"I13", "a semaphore has too many holders", regexp.MustCompile(`^too many holders of semaphore`)},
	{"I14", "a fair waiter is overtaken", regexp.MustCompile(`^\S+ overtook `)},
	{"I15", "a minority failure ends a lease", regexp.MustCompile(`did not survive the failure of a minority`)},
	{"I16", "a freed lease lives on", regexp.MustCompile(`after it was freed`)},
	{"I17", "a process starves", regexp.MustCompile(`^\S+ starved: `)},
	{"I18", "a free key is kept from its waiters", regexp.MustCompile(`^the key had no holder for`)},
	{"I19", "a slow client keeps a free key from others", regexp.MustCompile(`^a slow client kept a free key`)},
	{"I2", "a lease is on too few nodes", regexp.MustCompile(`token is (on only|still on) \d+ of \d+ nodes$|^\S+ acquired \S+ with no validity left$`)},
	{"I10", "a quorum depends on a quarantined node", regexp.MustCompile(`of them in quarantine`)},
	{"I11", "a node is quarantined without reason", regexp.MustCompile(`quarantined \S+ without reason`)},
	{"I3", "a fencing token decreases, repeats or is missing", regexp.MustCompile(`^fencing token decreased|^duplicate fencing token|fencing token 0, but`)},
	{"I4", "a holder's fencing token is rejected", regexp.MustCompile(`store rejected its fencing token`)},
	{"I4", "an append is lost or out of order", regexp.MustCompile(`^element `)},
	{"I5", "a client alters a held key, an ended lease or another client's connection", regexp.MustCompile(`^\S+ deleted \S+ on|extended after it had ended|killed a connection to`)},
	{"I6", "a token is left on a node", regexp.MustCompile(`with token`)},
	{"I6", "a key, queue or reservation outlasts its use", regexp.MustCompile(`after its last use|still has a (queue|reservation) for`)},
	{"I7", "an operation fails on healthy nodes or takes too long", regexp.MustCompile(`failed on healthy nodes|took .*, want|did not terminate`)},
	{"I8", "Release or Extend returns the wrong result", regexp.MustCompile(`a second Release|Extend returned ErrLost`)},
	{"Conn", "two batches in flight share a key", regexp.MustCompile(`two batches in flight to`)}, // the contract of node.Conn
	{"I9", "a Locker does not close cleanly", regexp.MustCompile(`after Close|^\S+: Close: |goroutine|blocked`)},
}

// violation returns the first invariant that matches a line of simulator
// output. If none matches, the result has the ID "?".
func violation(line string) invariant {
	line = moment.ReplaceAllString(strings.TrimSpace(line), "")
	for _, i := range invariants {
		if i.pattern.MatchString(line) {
			return i
		}
	}
	return invariant{id: "?", what: line}
}
