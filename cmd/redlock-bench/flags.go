package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/nodes"
	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

// settings are what a run or a drill was asked for.
type settings struct {
	nodes   NodeSet
	workers int
	length  time.Duration
	ttl     time.Duration
	keys    int // that workers fight for
	hold    time.Duration
	rtt     []time.Duration // added to the way to nodes, in turn
	rate    int             // cycles a second on keys of their own; 0: as many as can be
	seed    uint64
	fenced  bool
	durable bool   // nodes forget nothing in a restart
	json    string // a file name, "-" for stdout, "" for none

	// Of a run.
	cycles  int    // of each phase; 0: as many as fit into length
	busy    int    // goroutines that want one key which is held elsewhere
	history string // a file name, "" for none

	// Of a drill.
	lockers     int
	nodeTimeout time.Duration // 0: the lock's own
	schedule    string        // of faults, a preset's written out
	plan        []nodes.Act   // the same with nodes chosen
}

// define defines the flags that a run and a drill have both. What is set already is what
// they are unless they are given. It returns the values of -nodes.
func (s *settings) define(fs *flag.FlagSet, leastTTL time.Duration) (nodes *[]string) {
	IntFlag(fs, &s.workers, "c", 4096)
	DurationFlag(fs, &s.length, "d", time.Millisecond, 24*time.Hour)
	DurationFlag(fs, &s.ttl, "ttl", leastTTL, time.Hour)
	IntFlag(fs, &s.keys, "keys", 100_000)
	DurationFlag(fs, &s.hold, "hold", 0, time.Hour)
	fs.Func("rtt", "", s.parseRTT)
	IntFlag(fs, &s.rate, "rate", 10_000_000)
	fs.Func("seed", "", func(text string) (err error) {
		if s.seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			return errors.New("want a whole number from 0 to 18446744073709551615")
		}
		return nil
	})
	fs.BoolVar(&s.fenced, "fenced", false, "")
	fs.BoolVar(&s.durable, "durable", false, "")
	fs.StringVar(&s.json, "json", "", "")
	return redisaddr.Flag(fs, "nodes")
}

// mostAway is the longest round trip that -rtt takes.
const mostAway = 10 * time.Second

func (s *settings) parseRTT(text string) error {
	s.rtt = nil
	for _, word := range strings.Split(text, ",") {
		d, err := time.ParseDuration(strings.TrimSpace(word))
		if err != nil || d < 0 || d > mostAway {
			return fmt.Errorf("want a time with its unit from 0s to %v, such as 1ms, or several with commas between them", mostAway)
		}
		s.rtt = append(s.rtt, d)
	}
	return nil
}

// CheckFraction returns an error if value, the duration of the flag name, exceeds
// limit. The error describes limit as a part, such as "half", of the flag named by of,
// whose value is whole.
func CheckFraction(name string, value time.Duration, part string, of string, whole, limit time.Duration) error {
	if value <= limit {
		return nil
	}
	return fmt.Errorf("invalid value %v for flag -%s: want at most %s of -%s %v, %v", value, name, part, of, whole, limit)
}

// ParseFlags parses args and returns the set of flags that were given. It returns
// flag.ErrHelp if help was requested and an ArgError for a positional argument. Other
// errors name the flag, the problem and the valid values.
func ParseFlags(fs *flag.FlagSet, args []string) (given map[string]bool, err error) {
	fs.SetOutput(io.Discard) // the caller prints the error, once
	if err := redisaddr.ParseFlags(fs, args); err != nil {
		return nil, err
	}
	given = make(map[string]bool)
	fs.Visit(func(f *flag.Flag) { given[f.Name] = true })
	if arg := fs.Arg(0); arg != "" {
		return nil, ArgError{arg}
	}
	return given, nil
}

// ArgError reports an unexpected positional argument. Its message omits the argument,
// which may be a URL with a password.
type ArgError struct{ Arg string }

func (ArgError) Error() string {
	return "an argument that is no flag: every flag starts with -, and servers go to -nodes (quote a list that contains spaces)"
}

// IntFlag defines an integer flag with a value from 1 to most.
func IntFlag(fs *flag.FlagSet, p *int, name string, most int) {
	fs.Func(name, "", func(text string) error {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > most {
			return fmt.Errorf("want a whole number from 1 to %d", most)
		}
		*p = n
		return nil
	})
}

// DurationFlag defines a duration flag with a value from least to most.
func DurationFlag(fs *flag.FlagSet, p *time.Duration, name string, least, most time.Duration) {
	example := min(max(*p, 50*time.Millisecond), most)
	fs.Func(name, "", func(text string) error {
		d, err := time.ParseDuration(text)
		if err != nil || d < least || d > most {
			return fmt.Errorf("want a time with its unit from %v to %v, such as %v", least, most, example)
		}
		*p = d
		return nil
	})
}

// some defines a flag that is a choice of words with a comma between them, all of
// them unless it is given. They keep their order.
func some(fs *flag.FlagSet, p *[]string, name string, all []string) {
	*p = all
	fs.Func(name, "", func(text string) error {
		asked := strings.Split(text, ",")
		for _, word := range asked {
			if !slices.Contains(all, word) {
				return fmt.Errorf("%q is none of them: want some of %s, with a comma between them", word, strings.Join(all, ", "))
			}
		}
		*p = slices.DeleteFunc(slices.Clone(all), func(word string) bool { return !slices.Contains(asked, word) })
		return nil
	})
}

// numbers defines a flag that is some whole numbers from 1 to most, rising.
func numbers(fs *flag.FlagSet, p *[]int, name string, most int) {
	fs.Func(name, "", func(text string) error {
		*p = nil
		for part := range strings.SplitSeq(text, ",") {
			n, err := strconv.Atoi(part)
			if err != nil || n < 1 || n > most {
				return fmt.Errorf("want whole numbers from 1 to %d with a comma between them", most)
			}
			*p = append(*p, n)
		}
		slices.Sort(*p)
		*p = slices.Compact(*p)
		return nil
	})
}

// OneOf formats words as a list of alternatives: "a, b or c".
func OneOf[S ~string](words []S) string {
	texts := make([]string, len(words))
	for i, w := range words {
		texts[i] = string(w)
	}
	if len(texts) < 2 {
		return strings.Join(texts, "")
	}
	last := len(texts) - 1
	return strings.Join(texts[:last], ", ") + " or " + texts[last]
}
