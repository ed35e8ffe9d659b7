package nodes

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// An Act is one step of a fault schedule.
type Act struct {
	Text  string        // source text, such as "kill:2@3s"
	Fault Fault         // fault to inject, or Heal
	Nodes []int         // sorted zero-based indexes of the target nodes
	count int           // number of nodes to choose; if 0 and Nodes is empty, all faulted nodes
	Lag   time.Duration // reply delay of a Lag fault
	At    time.Duration // offset from the start of the schedule
}

// String returns a description of the act, such as "lag n1, n4 by 80ms".
func (a Act) String() string {
	names := make([]string, len(a.Nodes))
	for i, n := range a.Nodes {
		names[i] = fmt.Sprint("n", n+1)
	}
	text := fmt.Sprintf("%s %s", a.Fault, strings.Join(names, ", "))
	if a.Lag > 0 {
		text += fmt.Sprintf(" by %v", a.Lag)
	}
	return text
}

var (
	commaNodes = regexp.MustCompile(`:(?:n?\d+\+)*n?\d+(?:\s*,\s*n?\d+)+`) // as in kill:n1,n2@1s
	number     = regexp.MustCompile(`\d+`)
)

// Schedule parses a fault schedule, such as "kill:2@3s,heal@6s", for count
// nodes. It sorts the acts by time; simultaneous acts keep their written order.
func Schedule(text string, count int) ([]Act, error) {
	if _, isPreset := presets[strings.TrimSpace(text)]; isPreset {
		return nil, fmt.Errorf("%q is a preset: write -preset %s, or faults such as kill:2@3s,heal@6s", text, strings.TrimSpace(text))
	}
	if list := commaNodes.FindString(text); list != "" {
		names := "n" + strings.Join(number.FindAllString(list, -1), "+n")
		return nil, fmt.Errorf("%q: a comma separates faults, so join node names with +, as in %s", text, names)
	}
	var acts []Act
	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			return nil, errors.New("empty schedule entry: want faults such as kill:2@3s,heal@6s")
		}
		a, err := parseAct(part, count)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", part, err)
		}
		acts = append(acts, a)
	}
	slices.SortStableFunc(acts, func(a, b Act) int { return int(a.At - b.At) })
	return acts, nil
}

// maxLag is the longest allowed reply delay. A slower node is effectively
// hung.
const maxLag = time.Minute

func parseAct(text string, count int) (Act, error) {
	a := Act{Text: text}
	what, at, timed := strings.Cut(text, "@")
	word, who, _ := strings.Cut(what, ":")
	word, _, _ = strings.Cut(word, "=")
	if strings.Contains(at, "@") && strings.ContainsAny(at, " \t\r\n;") {
		return a, errors.New("separate faults with commas, as in kill:2@3s,heal@6s")
	}
	if word == "pause" {
		return a, errors.New(`unknown fault "pause": to pause a node, write stop, as in stop:1@2s`)
	}
	a.Fault = Fault(word)
	if !slices.Contains(Faults, a.Fault) {
		return a, fmt.Errorf("unknown fault %q: want one of %v", word, Faults)
	}
	if !timed {
		return a, fmt.Errorf("missing time: want %s@TIME, such as %s@3s", what, what)
	}
	var err error
	if a.At, err = time.ParseDuration(at); err != nil || a.At < 0 {
		return a, fmt.Errorf("invalid time %q: want a duration after the @, such as 3s or 2.5s; the units are ms, s, m and h", at)
	}
	if a.Fault == Lag {
		var late string
		who, late, _ = strings.Cut(who, "=")
		if a.Lag, err = time.ParseDuration(late); err != nil || a.Lag < time.Millisecond || a.Lag > maxLag {
			return a, fmt.Errorf("missing or invalid delay: want lag:WHO=TIME@TIME with 1ms to %v, such as lag:2=80ms@%s; the units are ms, s and m", maxLag, at)
		}
	} else if strings.Contains(what, "=") {
		return a, fmt.Errorf("only lag accepts =TIME: want %s:WHO@TIME", word)
	}
	return a, a.parseWho(who, count)
}

// parseWho parses the part of an act that selects the target nodes, such as the
// "2" in "kill:2@3s".
func (a *Act) parseWho(who string, count int) (err error) {
	switch who {
	case "":
		if a.Fault != Heal {
			return fmt.Errorf("missing nodes: want a number of nodes (%[1]s:2), their names (%[1]s:n1+n4), minority, majority or all", a.Fault)
		}
		return nil
	case "minority":
		a.count = count - quorum.Majority(count)
		if a.count == 0 {
			return fmt.Errorf("a minority requires at least 3 nodes, got %d", count)
		}
		return nil
	case "majority":
		a.count = quorum.Majority(count)
		return nil
	case "all":
		a.count = count
		return nil
	}
	if a.count, err = strconv.Atoi(who); err == nil {
		if a.count < 1 || a.count > count {
			return fmt.Errorf("invalid node count %d: want 1 to %d", a.count, count)
		}
		return nil
	}
	for name := range strings.SplitSeq(who, "+") {
		n, err := strconv.Atoi(strings.TrimPrefix(name, "n"))
		switch {
		case err != nil || !strings.HasPrefix(name, "n"):
			return fmt.Errorf("invalid node %q: want a number of nodes, n1 to n%d joined by +, minority, majority or all", name, count)
		case n < 1 || n > count:
			return fmt.Errorf("unknown node %s: nodes are n1 to n%d", name, count)
		case slices.Contains(a.Nodes, n-1):
			return fmt.Errorf("duplicate node %s", name)
		}
		a.Nodes = append(a.Nodes, n-1)
	}
	slices.Sort(a.Nodes)
	return nil
}

// Choose fills in Nodes for the acts that do not name their nodes. The choice
// is deterministic for a given seed. It picks healthy nodes for a fault and
// faulted nodes for [Heal].
//
// A node can have only one fault at a time, except that an act that explicitly
// names a killed node may restart or wipe it. Choose returns an error if an act
// breaks this rule or too few nodes are eligible.
func Choose(acts []Act, count int, seed uint64) error {
	chance := rand.New(rand.NewPCG(seed, 0))
	fault := make([]Fault, count) // current fault of each node, or ""
	for i := range acts {
		a := &acts[i]
		if err := a.choose(fault, chance); err != nil {
			return fmt.Errorf("%q: %w", a.Text, err)
		}
		for _, n := range a.Nodes {
			fault[n] = ""
			if a.Fault.Lasts() {
				fault[n] = a.Fault
			}
		}
	}
	return nil
}

func (a *Act) choose(fault []Fault, chance *rand.Rand) error {
	healing := a.Fault == Heal
	var able []int
	for n, f := range fault {
		if (f != "") == healing {
			able = append(able, n)
		}
	}
	for _, n := range a.Nodes {
		revived := fault[n] == Kill && a.Fault.Restarts() && a.Fault != Kill
		switch {
		case slices.Contains(able, n) || revived:
		case healing:
			return fmt.Errorf("n%d has no fault at that time", n+1)
		default:
			return fmt.Errorf("n%d already has a fault (%s): heal it first", n+1, fault[n])
		}
	}
	switch {
	case len(a.Nodes) > 0:
		return nil
	case healing && len(able) == 0:
		return errors.New("no node has a fault at that time")
	case healing && a.count > len(able):
		return fmt.Errorf("cannot heal %d nodes: only %d faulted at that time", a.count, len(able))
	case a.count > len(able):
		return fmt.Errorf("cannot fault %d nodes: only %d of %d healthy at that time", a.count, len(able), len(fault))
	case a.count > 0:
		chance.Shuffle(len(able), func(i, j int) { able[i], able[j] = able[j], able[i] })
		able = able[:a.count]
	}
	a.Nodes = slices.Sorted(slices.Values(able))
	return nil
}

// presets maps names to schedules. The entries for rolling and wipe name a
// fault that Preset applies to each node in turn.
var presets = map[string]string{
	"minority": "kill:minority@2s,heal@5s",
	"majority": "kill:majority@2s,heal@5s",
	"pause":    "stop:minority@2s,heal@4s,stop:majority@6s,heal@8s",
	"slow":     "lag:minority=20ms@2s,heal@5s,lag:minority=500ms@6s,heal@9s",
	"split":    "cut:minority@2s,heal@4s,hole:minority@5s,heal@7s,mute:majority@9s,heal@11s",
	"rolling":  "restart",
	"wipe":     "wipe",
}

// Preset returns the named schedule for count nodes. need is the quarantine
// period of a restarted node; successive restarts are need + 1s apart.
func Preset(name string, count int, need time.Duration) (string, error) {
	schedule, known := presets[name]
	if !known && strings.Contains(name, "@") {
		return "", fmt.Errorf("unknown preset %q: pass a schedule with -fault", name)
	}
	if !known {
		return "", fmt.Errorf("unknown preset %q: want one of %v", name, slices.Sorted(maps.Keys(presets)))
	}
	if strings.Contains(schedule, "@") {
		return schedule, nil
	}
	var acts []string
	at := 2 * time.Second
	for i := range count {
		acts = append(acts, fmt.Sprintf("%s:n%d@%v", schedule, i+1, at))
		at += need + time.Second
	}
	if name == "wipe" {
		acts = append(acts, fmt.Sprintf("wipe:majority@%v", at))
	}
	return strings.Join(acts, ","), nil
}
