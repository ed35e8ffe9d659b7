package drill

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
	"github.com/quorumlock/quorumlock/internal/harness/proc"
)

// An experiment counts orders, items sold or charges with some layers disabled.
type experiment struct {
	name  string // the column heading, and the name in JSON
	right int    // the correct count
	// harmed reports whether the count is expected to be too high, given which
	// layers are disabled.
	harmed func(gone func(string) bool) bool
	run    func(*stage, string) int
}

// rows lists the sets of layers to disable by default, one for each row of the
// results table.
var rows = []string{
	"", "guard", "key", "lock", "fence", "constraint", "ids", "guard,key",
	"guard,constraint", "key,constraint", "lock,constraint", "fence,constraint", "guard,key,lock,fence,constraint",
}

var experiments = []experiment{
	{"two clicks, no key", 1, func(gone func(string) bool) bool {
		return gone("constraint") && gone("guard") && gone("key")
	}, twoClicks},
	{"human double click", 1, func(gone func(string) bool) bool { return gone("key") }, humanClicks},
	{"100 duplicates", 1, func(gone func(string) bool) bool {
		return gone("constraint") && gone("key")
	}, hundredTimes},
	{"40 buyers, 5 items", 5, func(gone func(string) bool) bool {
		return gone("constraint") && gone("lock")
	}, fortyPeople},
	{"holder paused, 1 item", 1, func(gone func(string) bool) bool {
		return gone("constraint") && (gone("lock") || gone("fence"))
	}, holderPaused},
	{"record lost", 1, func(gone func(string) bool) bool { return gone("constraint") }, recordGone},
	{"killed while paying", 1, func(gone func(string) bool) bool { return gone("ids") }, killedPaying},
}

// A Cell is the result of one experiment with one set of layers disabled.
type Cell struct {
	Without    []string `json:"without"`         // disabled layers
	Experiment string   `json:"experiment"`      // name of the experiment
	Counted    int      `json:"counted"`         // orders, items sold or charges in the last attempt
	Right      int      `json:"right"`           // the correct count
	Harm       bool     `json:"harm_expected"`   // whether Counted is expected to exceed Right
	Tries      int      `json:"tries"`           // number of attempts
	Harmed     int      `json:"harmed"`          // attempts in which Counted exceeded Right
	Caught     int      `json:"caught"`          // duplicates rejected by unique indexes in the last attempt
	Refused    int      `json:"refused"`         // stale writes rejected in the last attempt
	Error      string   `json:"error,omitempty"` // failure message; empty if the result was as expected
}

// tries is the maximum number of attempts to reproduce an expected failure.
// Some failures depend on a race.
const tries = 5

func try(ctx context.Context, dsn string, without []string, e experiment) Cell {
	gone := func(layer string) bool { return slices.Contains(without, layer) }
	c := Cell{Without: append([]string{}, without...), Experiment: e.name, Right: e.right}
	c.Harm = e.harmed(gone)
	for c.Tries = 1; ; c.Tries++ {
		_, err := perform(ctx, dsn, func(s *stage) {
			if gone("constraint") {
				s.exec(unconstrained)
			}
			s.strict()
			c.Counted = e.run(s, strings.Join(without, ","))
			s.end() // stop the instances so that their logs are complete
			c.Caught, c.Refused = s.count("placed", "duplicate")+s.count("problem", "order-open"), s.stale()
		})
		if err != nil {
			c.Error = err.Error()
			return c
		}
		if c.Counted > c.Right {
			c.Harmed++
		}
		if !c.Harm || c.Harmed > 0 || c.Tries == tries {
			break
		}
	}
	if harmed := c.Counted > c.Right; harmed != c.Harm || c.Counted < c.Right {
		c.Error = fmt.Sprintf("got %d, want %s", c.Counted, c.want())
	}
	return c
}

func (c Cell) want() string {
	if c.Harm {
		return fmt.Sprintf("more than %d", c.Right)
	}
	return fmt.Sprint(c.Right)
}

func (s *stage) stale() (n int) {
	for _, i := range s.instances {
		n += len(i.Lines(func(l local.Line) bool { return l["stale"] != nil }))
	}
	return n
}

func (s *stage) orders() int { return s.number("SELECT count(*) FROM orders") }
func (s *stage) sold() int {
	return s.number("SELECT coalesce(sum(quantity), 0) FROM orders WHERE status <> 'CANCELLED'")
}

func (s *stage) threeWithout(without string) []*local.Instance {
	s.flags = append(s.flags, "-without", without)
	return s.three()
}

func twoClicks(s *stage, without string) int {
	s.stock(42, 5)
	s.Partner.Away.Store(true) // keep the first order unpaid, so that a constraint can catch the second
	s.flags = append(s.flags, "-without", without, "-lock-ttl", "4s", "-lease", "15s")
	slow, proceed := s.startBlocking("inserted")
	other := s.start()
	answered := s.async(func() response { return s.orderWithRetry(slow, "u1001", "", one) })
	s.reached(slow)
	second := s.async(func() response { return s.orderWithRetry(other, "u1001", "", one) })
	if slices.Contains(strings.Split(without, ","), "guard") {
		s.pause(time.Second) // the second click may wait for the first
		proceed()
		must((<-second).err)
	} else {
		must((<-second).err)
		proceed()
	}
	<-answered
	return s.orders()
}

func humanClicks(s *stage, without string) int {
	s.flags = append(s.flags, "-without", without)
	user, _, _ := s.clickTwice()
	return s.countOrdersOf(user)
}

func hundredTimes(s *stage, without string) int {
	s.stock(42, 200)
	all := s.threeWithout(without)
	together(100, func(int) response { a, _ := s.orderUntilFinal(all, "u1001", "req-001", one); return a })
	return s.orders()
}

func fortyPeople(s *stage, without string) int {
	s.stock(42, 5)
	all := s.threeWithout(without)
	together(40, func(n int) response { a, _ := s.orderUntilFinal(all, fmt.Sprintf("u%d", n), "req-001", one); return a })
	return s.sold()
}

func holderPaused(s *stage, without string) int {
	s.stock(42, 1)
	s.flags = append(s.flags, "-without", without, "-lease", "15s")
	late, next := s.start("-at", "inserted", "-do", "stop"), s.start()
	answered := s.async(func() response { return s.orderWithRetry(late, "u1001", "req-001", one) })
	s.reached(late)
	s.orderUntilFinal([]*local.Instance{next}, "u1002", "req-001", one)
	must(proc.Continue(late.Process()))
	<-answered
	return s.sold()
}

func recordGone(s *stage, without string) int {
	s.stock(42, 5)
	all := s.threeWithout(without)
	s.orderUntilFinal(all, "u1001", "req-001", one)
	c := s.redis(s.Records.Addr().String())
	defer c.Close()
	must(c.FlushAll(s.ctx).Err())
	s.orderUntilFinal(all, "u1001", "req-001", one)
	return s.orders()
}

func killedPaying(s *stage, without string) int {
	s.stock(42, 5)
	s.flags = append(s.flags, "-without", without)
	dying := s.start("-at", "charged")
	s.orderWithRetry(dying, "u1001", "req-001", one)
	s.reached(dying)
	<-dying.Ended()
	s.start()
	s.until("the order is paid", func() bool { return s.number("SELECT count(*) FROM orders WHERE status = 'PAID'") == 1 })
	return len(s.Partner.Charges())
}

// Layers runs every experiment once for each set of disabled layers in sets. Up
// to three experiments run concurrently. The results are ordered by set, then
// by experiment.
func Layers(ctx context.Context, dsn string, sets [][]string) []Cell {
	cells := make([]Cell, 0, len(sets)*len(experiments))
	for _, without := range sets {
		for range experiments {
			cells = append(cells, Cell{Without: without})
		}
	}
	runParallel(len(cells), func(n int) { cells[n] = try(ctx, dsn, cells[n].Without, experiments[n%len(experiments)]) })
	return cells
}

// table writes cells as the Markdown table in the README, with incorrect counts
// in bold.
func table(out io.Writer, cells []Cell) {
	fmt.Fprint(out, "| without |")
	for _, e := range experiments {
		fmt.Fprintf(out, " %s |", e.name)
	}
	fmt.Fprintf(out, "\n|---|%s\n", strings.Repeat("---|", len(experiments)))
	for n, c := range cells {
		if n%len(experiments) == 0 {
			name := strings.Join(c.Without, ", ")
			switch len(c.Without) {
			case 0:
				name = "nothing"
			case len(layers) - 1:
				if !slices.Contains(c.Without, "ids") {
					name = "all but ids"
				}
			}
			fmt.Fprintf(out, "| %s |", name)
		}
		switch {
		case c.Error != "":
			fmt.Fprintf(out, " FAILED: %s |", strings.ReplaceAll(c.Error, "\n", " "))
		case c.Harm:
			fmt.Fprintf(out, " **%d** |", c.Counted)
		case c.Caught > 0:
			fmt.Fprintf(out, " %d, %d caught |", c.Counted, c.Caught)
		case c.Refused > 0:
			fmt.Fprintf(out, " %d, stale write rejected |", c.Counted)
		default:
			fmt.Fprintf(out, " %d |", c.Counted)
		}
		if n%len(experiments) == len(experiments)-1 {
			fmt.Fprintln(out)
		}
	}
}
