package scene

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func mustPlay(t *testing.T, s Settings) *simulation {
	t.Helper()
	p, err := play(t, s)
	if err != nil {
		t.Fatal(err)
	}
	if len(p.wrong) > 0 {
		t.Errorf("%s\nviolates %q", s.Script(), p.wrong)
	}
	return p
}

func TestStoriesHaveExpectedOutcomes(t *testing.T) {
	for _, story := range Stories() {
		kind, headline, why := mustPlay(t, story.Settings).sentence()
		t.Logf("%s: %s %s", story.Title, headline, why)
		if kind != story.Comes {
			t.Errorf("%s: got outcome %s, want %s", story.Title, kind, story.Comes)
		}
	}
}

// random returns random valid settings.
func random(r *rand.Rand) Settings {
	s := Default()
	for _, d := range s.dials() {
		*d.is = d.least + (min(d.most, 8)-d.least)*r.Float64()
	}
	s.Renew, s.Asks = r.IntN(3) == 0, r.IntN(3) == 0
	s.Database = databases[r.IntN(3)]
	s.Nodes = []int{1, 3, 5}[r.IntN(3)]
	for n := range s.Nodes {
		if r.IntN(5) == 0 {
			s = s.press(n+1, 8*r.Float64())
			if r.IntN(2) == 0 {
				s = s.press(n+1, 12*r.Float64())
			}
		}
	}
	s, _ = s.right()
	return s
}

// When the page reports an overlap, a majority of the nodes must have held the
// second process's key before the first process finished.
func TestOverlapMatchesNodeState(t *testing.T) {
	kinds := map[Kind]int{}
	for seed := range uint64(300) {
		s := random(rand.New(rand.NewPCG(seed, 1)))
		p := mustPlay(t, s)
		kind, _, _ := p.sentence()
		kinds[kind]++
		both := p.overlap()
		if both.length() == 0 {
			if kind == Refused || kind == Lost {
				t.Errorf("outcome %s without an overlap:\n%s", kind, s.Script())
			}
			continue
		}
		second := 0
		if p.processes[1].got > p.processes[0].got {
			second = 1
		}
		has := 0
		for _, k := range p.kept {
			if k.Client == second && k.From <= both.from && both.from < k.Until {
				has++
			}
		}
		if has <= s.Nodes/2 || p.processes[1-second].end <= both.from {
			t.Errorf("invalid overlap at %v: %d of %d nodes hold the second process's key:\n%s", both.from, has, s.Nodes, s.Script())
		}
		if sold := pieces - p.stock(time.Hour); kind == Refused && sold != 1 {
			t.Errorf("sold %d with a rejected write, want 1: %+v\n%s", sold, p.processes, s.Script())
		}
	}
	long := Default()
	long.Work, long.PauseFor, long.Renew = 15, 0, true
	kind, _, _ := mustPlay(t, long).sentence()
	kinds[kind]++
	t.Log(kinds)
	for _, kind := range []Kind{Alone, Barely, Luck, Refused, Lost, Told, NoQuorum, Waited} {
		if kinds[kind] == 0 {
			t.Errorf("no scenario had outcome %s: %v", kind, kinds)
		}
	}
}

func TestLabelsDoNotOverlap(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: only computes")
	}
	for seed := range uint64(200) {
		s := random(rand.New(rand.NewPCG(seed, 2)))
		p := mustPlay(t, s)
		for _, width := range []float64{328, 736, 792} {
			d := p.drawn(width, 0)
			for i, a := range d.labels {
				if a.left < 0 || a.right > width+1 {
					t.Errorf("%q is out of bounds at x=%.0f, width %v:\n%s", a.text, a.left, width, s.Link())
				}
				for _, b := range d.labels[:i] {
					if a.left < b.right && b.left < a.right && a.top < b.bottom-1 && b.top < a.bottom-1 {
						t.Errorf("%q overlaps %q at width %v:\n%s", a.text, b.text, width, s.Link())
					}
				}
			}
		}
	}
}

func TestLinkParsing(t *testing.T) {
	for seed := range uint64(200) {
		s := random(rand.New(rand.NewPCG(seed, 3)))
		got, wrong := fromLink(s.Link())
		if fmt.Sprint(got) != fmt.Sprint(s) || wrong != nil {
			t.Errorf("%+v\nbecomes %+v, %v", s, got, wrong)
		}
	}
	for link, want := range map[string]string{
		"lease=99":              "lease: want 0.3 to 10 s",
		"lease=x":               "lease: want a value",
		"lease=NaN":             "lease: want a value",
		"nodes=4":               "nodes: want 1, 3 or 5",
		"database=oracle":       "database: want",
		"down=9:1:2":            "down: want each node once",
		"down=<script>":         "down: want a value",
		"%zz":                   "link: want",
		"colour=red":            "link: want settings",
		"work=3&comes=1e300":    "comes: want",
		"down=2:5:1&down=2:1:2": "down: want",
	} {
		a := (&Ask{Link: link, Width: 300, Strict: true}).answer(t)
		got := ""
		if a.Wrong != nil {
			got = a.Wrong.Error()
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%s: %q, want %q", link, got, want)
		}
		if a := (&Ask{Link: link, Width: 300}).answer(t); a.Scene == nil || a.Scene.Corrected == "" {
			t.Errorf("%s: invalid setting was not corrected: %+v", link, a.Wrong)
		}
	}
}

func TestLinkWithAbsurdNumberShowsDefaultScene(t *testing.T) {
	for _, field := range []string{
		"down=1:%s:0", "down=1:1:%s", "down=%s:1:2", "nodes=%s", "lease=%s", "pause=%s", "pauseFor=%s", "work=%s", "comes=%s",
	} {
		for _, number := range []string{"NaN", "Inf", "-Inf", "1e300", "-1e300", "1e999", "9223372036854775807"} {
			link := fmt.Sprintf(field, number)
			if a := (&Ask{Link: link}).answer(t); a.Scene == nil || a.Scene.Link != Default().Link() {
				t.Errorf("%s does not show the default scene: %v", link, a.Wrong)
			}
		}
	}
}

func TestCorrectedRestartDoesNotPrecedeCrash(t *testing.T) {
	for _, down := range []Down{{1, -5, -1}, {1, -1e300, -1e299}, {1, 1e300, 5}, {1, 1, 1e300}} {
		s := Default()
		s.Down = []Down{down}
		a := (&Ask{Settings: &s}).answer(t)
		if a.Scene == nil {
			t.Errorf("%v: %v", down, a.Wrong)
		} else if got := a.Scene.Settings.Down[0]; got.Back < got.At {
			t.Errorf("%v became %v", down, got)
		}
	}
}

func TestDrawnQuarantineMatchesLibrary(t *testing.T) {
	for i, lease := range []float64{0.3, 1, 2.5, 3, 6, 0.3, 1, 2.5, 3, 10} {
		s := Default()
		if i < 5 {
			s.Database = Ignores
		}
		s.Lease, s.Work, s.PauseFor, s.Nodes, s.Comes = lease, 0.3, 0, 1, 1.3
		s.Down = []Down{{1, 0.5, 1.2}}
		p := mustPlay(t, s)
		b, votes := p.processes[1], p.votesAgain(s.Down[0])
		if lease == 10 { // the quarantine outlasts B's acquire timeout
			if b.works() {
				t.Errorf("B acquired the lock at %v, want a timeout", b.got)
			}
			continue
		}
		if !b.works() || b.got < votes || b.got > votes+500*time.Millisecond {
			t.Errorf("lease %v: B's acquire returned at %v (error %v), want success shortly after %v", lease, b.got, b.without, votes)
		}
	}
}
