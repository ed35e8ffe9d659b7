package nodes

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

func TestScheduleParsesActs(t *testing.T) {
	s := time.Second
	for text, want := range map[string][]Act{
		"kill:2@3s,heal@6s":           {{Fault: Kill, count: 2, At: 3 * s}, {Fault: Heal, At: 6 * s}},
		"heal:n4@6s, kill:n4@3s":      {{Fault: Kill, Nodes: []int{3}, At: 3 * s}, {Fault: Heal, Nodes: []int{3}, At: 6 * s}},
		"stop:n5+n1@2.5s":             {{Fault: Stop, Nodes: []int{0, 4}, At: 2500 * time.Millisecond}},
		"cut:minority@0s":             {{Fault: Cut, count: 2}},
		"hole:majority@1m":            {{Fault: Hole, count: 3, At: time.Minute}},
		"mute:all@1s,heal:5@1s":       {{Fault: Mute, count: 5, At: s}, {Fault: Heal, count: 5, At: s}},
		"lag:2=80ms@3s":               {{Fault: Lag, count: 2, Lag: 80 * time.Millisecond, At: 3 * s}},
		"lag:n1+n2=1m@3s":             {{Fault: Lag, Nodes: []int{0, 1}, Lag: time.Minute, At: 3 * s}},
		"wipe:1@3s,restart:1@3s":      {{Fault: Wipe, count: 1, At: 3 * s}, {Fault: Restart, count: 1, At: 3 * s}},
		"unplug:1@3s":                 {{Fault: Unplug, count: 1, At: 3 * s}},
		"kill:1@2s,kill:1@1s,heal@3s": {{Fault: Kill, count: 1, At: s}, {Fault: Kill, count: 1, At: 2 * s}, {Fault: Heal, At: 3 * s}},
	} {
		got, err := Schedule(text, 5)
		if err != nil || len(got) != len(want) {
			t.Errorf("%q: %+v, %v", text, got, err)
			continue
		}
		for i := range got {
			g, w := got[i], want[i]
			if g.Fault != w.Fault || g.count != w.count || g.At != w.At || g.Lag != w.Lag || !slices.Equal(g.Nodes, w.Nodes) {
				t.Errorf("%q: %+v, want %+v", text, g, w)
			}
		}
	}
}

func TestScheduleErrorsNameValidValues(t *testing.T) {
	for text, want := range map[string]string{
		"kil:2@3s":              `"kil:2@3s": unknown fault "kil": want one of [kill restart wipe flush stop unplug cut hole mute lag heal]`,
		"":                      `empty schedule entry: want faults such as kill:2@3s,heal@6s`,
		"kill:2@3s,":            `empty schedule entry`,
		"kill:2@3s, ,heal@6s":   `empty schedule entry`,
		"kill:2":                `"kill:2": missing time: want kill:2@TIME, such as kill:2@3s`,
		"pause:1@2s":            `to pause a node, write stop`,
		"kill:2@3s heal@6s":     `separate faults with commas`,
		"kill:2@3s\r\nheal@6s":  `separate faults with commas`,
		"kill:2@3s;heal@6s":     `separate faults with commas`,
		"kill:2@":               `invalid time "": want a duration after the @, such as 3s`,
		"kill:2@3":              `invalid time "3": want a duration`,
		"kill:2@-3s":            `invalid time "-3s": want a duration`,
		"kill:2@3s@4s":          `invalid time "3s@4s": want a duration`,
		"kill@3s":               `missing nodes: want a number of nodes (kill:2), their names (kill:n1+n4), minority, majority or all`,
		"kill:@3s":              `missing nodes:`,
		"kill:0@3s":             `invalid node count 0: want 1 to 5`,
		"kill:6@3s":             `invalid node count 6: want 1 to 5`,
		"kill:-1@3s":            `invalid node count -1: want 1 to 5`,
		"kill:n6@3s":            `unknown node n6: nodes are n1 to n5`,
		"kill:n0@3s":            `unknown node n0: nodes are n1 to n5`,
		"kill:n1+n1@3s":         `duplicate node n1`,
		"kill:n1+@3s":           `invalid node ""`,
		"kill:some@3s":          `invalid node "some": want a number of nodes, n1 to n5 joined by +, minority, majority or all`,
		"kill:2=3s@3s":          `only lag accepts =TIME: want kill:WHO@TIME`,
		"lag:2@3s":              `missing or invalid delay: want lag:WHO=TIME@TIME with 1ms to 1m0s, such as lag:2=80ms@3s`,
		"lag:2=80@3s":           `missing or invalid delay:`,
		"lag:2=2m@3s":           `missing or invalid delay:`,
		"lag=80ms@3s":           `missing or invalid delay: want lag:WHO=TIME@TIME`,
		"heal@3s":               `"heal@3s": no node has a fault at that time`,
		"kill:2@3s,heal:3@4s":   `"heal:3@4s": cannot heal 3 nodes: only 2 faulted at that time`,
		"kill:n1@3s,heal:n2@4s": `"heal:n2@4s": n2 has no fault at that time`,
		"kill:n1@3s,stop:n1@4s": `"stop:n1@4s": n1 already has a fault (kill): heal it first`,
		"stop:n1@3s,wipe:n1@4s": `"wipe:n1@4s": n1 already has a fault (stop): heal it first`,
		"kill:n1@3s,kill:n1@4s": `n1 already has a fault (kill)`,
		"kill:4@3s,stop:2@4s":   `"stop:2@4s": cannot fault 2 nodes: only 1 of 5 healthy at that time`,
		"wipe:n1@3s,heal@4s":    `no node has a fault at that time`,
	} {
		cues, err := Schedule(text, 5)
		if err == nil {
			err = Choose(cues, 5, 1)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want …%s…", text, err, want)
		}
	}
	if _, err := Schedule("stop:minority@1s", 2); err == nil || !strings.Contains(err.Error(), "a minority requires at least 3 nodes, got 2") {
		t.Errorf("a minority of two nodes: %v", err)
	}
}

// Choose picks only eligible nodes, is deterministic for a seed, and picks
// every node for some seed.
func TestChooseSelectsEligibleNodes(t *testing.T) {
	chosen := func(seed uint64) []Act {
		acts, err := Schedule("kill:2@1s,stop:2@2s,heal:1@3s", 5)
		if err == nil {
			err = Choose(acts, 5, seed)
		}
		if err != nil {
			t.Fatal(err)
		}
		return acts
	}
	killed := make(map[int]bool)
	for seed := range uint64(100) {
		acts, again := chosen(seed), chosen(seed)
		for i := range acts {
			if !slices.Equal(acts[i].Nodes, again[i].Nodes) {
				t.Errorf("seed %d: %v and then %v", seed, acts[i], again[i])
			}
		}
		kill, stop, heal := acts[0].Nodes, acts[1].Nodes, acts[2].Nodes
		if len(kill) != 2 || len(stop) != 2 || len(heal) != 1 || !slices.IsSorted(kill) {
			t.Errorf("seed %d: %v", seed, acts)
		}
		for _, n := range kill {
			killed[n] = true
			if slices.Contains(stop, n) {
				t.Errorf("seed %d: n%d is killed and then stopped", seed, n+1)
			}
		}
		if !slices.Contains(kill, heal[0]) && !slices.Contains(stop, heal[0]) {
			t.Errorf("seed %d: n%d is healed but had no fault", seed, heal[0]+1)
		}
	}
	if len(killed) != 5 {
		t.Errorf("only %d nodes are ever chosen", len(killed))
	}
}

func TestKilledNodeCanBeRestartedOrWiped(t *testing.T) {
	for _, text := range []string{"kill:n1@1s,wipe:n1@2s,stop:n1@3s", "kill:n1@1s,restart:n1@2s,kill:n1@3s"} {
		cues, err := Schedule(text, 5)
		if err == nil {
			err = Choose(cues, 5, 1)
		}
		if err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// Every preset is valid for any number of nodes, except that presets that
// target a minority need at least three.
func TestPresetsAreValidSchedules(t *testing.T) {
	for name := range presets {
		for nodes := 1; nodes <= 15; nodes++ {
			text, err := Preset(name, nodes, 5*time.Second)
			if err != nil {
				t.Fatal(err)
			}
			cues, err := Schedule(text, nodes)
			seed := rand.Uint64()
			if err == nil {
				err = Choose(cues, nodes, seed)
			}
			none := nodes == quorum.Majority(nodes) && strings.Contains(text, "minority")
			if (err != nil) != none {
				t.Errorf("%s on %d nodes, %q, seed %d: %v", name, nodes, text, seed, err)
			}
		}
	}
	if _, err := Preset("minor", 5, 0); err == nil || !strings.Contains(err.Error(), `unknown preset "minor": want one of [majority minority pause rolling slow split wipe]`) {
		t.Errorf("error %v", err)
	}
}
