package sim

import (
	"bufio"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// A script is the text form of a Plan; the package comment describes its
// syntax. A script without steps runs the random workload for its seed.

// String formats p as a script that [Parse] accepts.
func (p Plan) String() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("seed %d", p.Seed)
	line("nodes %d", p.Nodes)
	line("clients %d", p.Clients)
	line("keys %d", p.Keys)
	line("workers %d", max(1, p.Workers))
	if p.Unidentified > 0 {
		line("unidentified %d", p.Unidentified)
	}
	if p.Slots > 0 {
		line("slots %d", p.Slots)
	}
	if p.Unfair > 0 {
		line("unfair %d", p.Unfair)
	}
	if p.progress.streams > 0 {
		line("streams %d", p.progress.streams)
	}
	if p.progress.single > 0 {
		line("single %d", p.progress.single)
	}
	for _, flag := range p.flags() {
		if *flag.is {
			line("%s", flag.name)
		}
	}
	for _, d := range p.durations() {
		if *d.is != 0 {
			line("%s %v", d.name, *d.is)
		}
	}
	line("acts %d", p.Acts)
	for _, s := range p.shares() {
		if *s.is != 0 {
			line("%s %v", s.name, *s.is)
		}
	}
	for _, f := range p.Faults {
		line("%v", f)
	}
	for _, s := range p.Script {
		line("at %v c%d %s %s %v", s.At, s.Client+1, s.Verb, s.Key, s.For)
	}
	return b.String()
}

type setting[T any] struct {
	name string
	is   *T
}

func (p *Plan) flags() []setting[bool] {
	return []setting[bool]{
		{"timely", &p.Timely}, {"keeping", &p.Keeping}, {"fenced", &p.Fenced}, {"durable", &p.Durable}, {"apart", &p.Apart}, {"terse", &p.Terse},
		{"zones", &p.Zones}, {"callers", &p.Callers}, {"restores", &p.Restores},
		{"unmarked", &p.Unmarked}, {"initialized", &p.Initialized}, {"sentinel", &p.Sentinel},
		{"fair", &p.Fair}, {"mixed", &p.Mixed}, {"besteffort", &p.bestEffort},
		{"overload", &p.progress.overload}, {"minority", &p.progress.minority}, {"regular", &p.progress.regular},
		{"cancels", &p.progress.cancels}, {"firstreads", &p.progress.firstReads}, {"firstwrites", &p.progress.firstWrites},
	}
}

func (p *Plan) durations() []setting[time.Duration] {
	return []setting[time.Duration]{
		{"ttl", &p.TTL}, {"maxttl", &p.MaxTTL}, {"firstmaxttl", &p.FirstMaxTTL}, {"maxhold", &p.MaxHold}, {"timeout", &p.Timeout}, {"skew", &p.Skew},
		{"think", &p.Think}, {"length", &p.Length}, {"near", &p.Near}, {"far", &p.Far}, {"delay", &p.Weather.Delay}, {"slowest", &p.Weather.Slowest},
		{"readfor", &p.ReadFor},
		{"lag", &p.progress.lag}, {"hold", &p.progress.hold}, {"deadline", &p.progress.deadline}, {"spacing", &p.progress.spacing},
		{"once", &p.schedule.once}, {"ensure", &p.schedule.ensure}, {"notice", &p.schedule.notice},
	}
}

func (p *Plan) shares() []setting[float64] {
	return []setting[float64]{
		{"long", &p.Long}, {"slow", &p.Weather.Slow}, {"lost", &p.Weather.Lost}, {"mute", &p.Weather.Mute}, {"twice", &p.Weather.Twice},
		{"reads", &p.Mix.Reads}, {"semaphore", &p.Mix.Semaphore}, {"patient", &p.Mix.Patient}, {"closes", &p.Mix.Closes},
	}
}

func (p *Plan) numbers() []setting[int] {
	return []setting[int]{
		{"nodes", &p.Nodes}, {"clients", &p.Clients}, {"keys", &p.Keys}, {"workers", &p.Workers}, {"acts", &p.Acts},
		{"unidentified", &p.Unidentified}, {"unfair", &p.Unfair}, {"slots", &p.Slots},
		{"streams", &p.progress.streams}, {"single", &p.progress.single},
	}
}

// Parse returns the plan that a script describes, or an error that quotes the
// first invalid line. The defaults are three nodes, two clients, one key, a TTL
// and MaxTTL of one second, a Length of one hour and a delay of up to 1ms. All
// flags default to false, so mutual exclusion is checked only if the script
// sets both "timely" and "keeping".
func Parse(text string) (Plan, error) {
	p := Plan{
		Nodes: 3, Clients: 2, Keys: 1, TTL: time.Second, MaxTTL: time.Second, Length: time.Hour,
		Weather: Weather{Delay: time.Millisecond},
	}
	lines := bufio.NewScanner(strings.NewReader(text))
	for lines.Scan() {
		line, _, _ := strings.Cut(lines.Text(), "#")
		if words := strings.Fields(line); len(words) > 0 {
			if err := p.read(words); err != nil {
				return p, fmt.Errorf("sim: parse %q: %w", strings.TrimSpace(line), err)
			}
		}
	}
	return p, nil
}

// read applies one script line to p.
func (p *Plan) read(words []string) (err error) {
	name, rest := words[0], words[1:]
	if name == "at" {
		return p.readEvent(rest)
	}
	for _, f := range p.flags() {
		if f.name == name && len(rest) == 0 {
			*f.is = true
			return nil
		}
	}
	if len(rest) != 1 {
		return errors.New("want a flag, or a setting with exactly one value")
	}
	if name == "seed" {
		p.Seed, err = strconv.ParseUint(rest[0], 10, 64)
		return err
	}
	for _, n := range p.numbers() {
		if n.name == name {
			if *n.is, err = strconv.Atoi(rest[0]); err == nil && *n.is < 1 {
				return errors.New("value must be at least 1")
			}
			return err
		}
	}
	for _, d := range p.durations() {
		if d.name == name {
			*d.is, err = time.ParseDuration(rest[0])
			return err
		}
	}
	for _, s := range p.shares() {
		if s.name == name {
			*s.is, err = strconv.ParseFloat(rest[0], 64)
			return err
		}
	}
	return errors.New("unknown setting")
}

// readEvent parses a fault, such as "12ms for 300ms stop n2", or a step, such
// as "12ms c1 try k".
func (p *Plan) readEvent(words []string) (err error) {
	f := Fault{Node: -1, Client: -1}
	if f.At, err = time.ParseDuration(words[0]); err != nil {
		return err
	}
	words = words[1:]
	if len(words) > 1 && words[0] == "for" {
		if f.For, err = time.ParseDuration(words[1]); err != nil {
			return err
		}
		words = words[2:]
	}
	if len(words) == 0 {
		return errors.New("missing fault or step")
	}
	if _, ok := kinds[words[0]]; !ok {
		return p.readStep(f.At, words)
	}
	f.Kind = words[0]
	for words = words[1:]; len(words) > 0; words = words[1:] {
		switch word := words[0]; {
		case word == "c*", word == "n*":
		case word == "by" && len(words) > 1:
			f.Size, err = time.ParseDuration(words[1])
			words = words[1:]
		case word == "rate" && len(words) > 1:
			f.Rate, err = strconv.ParseFloat(words[1], 64)
			words = words[1:]
		case word[0] == 'c':
			f.Client, err = numbered(word, p.Clients)
		case word[0] == 'n':
			f.Node, err = numbered(word, p.Nodes)
		default:
			err = fmt.Errorf("unexpected argument %q", word)
		}
		if err != nil {
			return err
		}
	}
	if err := kinds[f.Kind].target.check(f); err != nil {
		return fmt.Errorf("%s %w", f.Kind, err)
	}
	p.Faults = append(p.Faults, f)
	return nil
}

func (p *Plan) readStep(at time.Duration, words []string) (err error) {
	if len(words) < 3 || verbs[words[1]] == nil {
		return errors.New("want a known fault, or a step of the form CLIENT VERB KEY")
	}
	s := Step{At: at, Verb: words[1], Key: words[2]}
	if s.Client, err = numbered(words[0], p.Clients); err != nil {
		return err
	}
	s.For = 10 * time.Second
	if len(words) > 3 {
		if s.For, err = time.ParseDuration(words[3]); err != nil {
			return err
		}
	}
	p.Script = append(p.Script, s)
	return nil
}

// numbered returns the zero-based index for a name such as c2 or n2.
func numbered(word string, of int) (int, error) {
	i, err := strconv.Atoi(word[1:])
	if err != nil || i < 1 || i > of {
		return 0, fmt.Errorf("invalid client or node %q: number must be from 1 to %d", word, of)
	}
	return i - 1, nil
}
