package cli

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The library's defaults, for the flags -ttl and -max-ttl.
const (
	DefaultTTL    = 10 * time.Second
	DefaultMaxTTL = 30 * time.Second
)

// ParseFlags parses args, and skips empty ones, such as a script's "$EXTRA". It returns
// flag.ErrHelp if help was requested and an ArgError for a positional argument, which includes
// any after "--". Other errors name the flag, the problem and the valid values.
func ParseFlags(fs *flag.FlagSet, args []string) (Args, error) {
	fs.SetOutput(io.Discard) // the caller prints the error, once
	a := newArgs()
	for afterEmpty := false; len(args) > 0; afterEmpty = true {
		terminated, err := a.parse(fs, args, afterEmpty)
		if err != nil {
			return a, err
		}
		rest := skipEmpty(fs.Args())
		if len(rest) > 0 && (terminated || fs.Arg(0) != "") {
			return a, cmp.Or[error](checkDetachedBool(fs, args), ArgError{rest[0]})
		}
		args = rest
	}
	a.checkRepeats(fs)
	return a, nil
}

// skipEmpty returns args without the empty arguments at its start.
func skipEmpty(args []string) []string {
	for len(args) > 0 && args[0] == "" {
		args = args[1:]
	}
	return args
}

// ParseFlagsAndKey parses flags before and after one positional argument, and returns that argument.
// ok is false if there is not exactly one. Unlike ParseFlags, it counts an empty argument as
// positional, because that may be an unset variable that should have held the key.
func ParseFlagsAndKey(fs *flag.FlagSet, args []string) (key string, ok bool, a Args, err error) {
	fs.SetOutput(io.Discard)
	a = newArgs()
	_, err = a.parse(fs, args, false)
	if err == nil && fs.NArg() == 0 && a.Given["key"] && !a.Given["cert"] {
		err = errors.New("flag -key names the file of a TLS private key: write the lock's key without a flag")
	}
	if err != nil || fs.NArg() == 0 {
		return "", false, a, err
	}
	key, a.BeforeKey = fs.Arg(0), a.last
	keyErr := checkDetachedBool(fs, args) // "true" is a valid key, unless another follows
	rest := fs.Args()[1:]
	if _, err := a.parse(fs, rest, false); err != nil {
		return key, false, a, err
	}
	if fs.NArg() > 0 {
		if key == "" || fs.Arg(0) == "" {
			a.Warnings = append(a.Warnings, "an empty argument counts as a key: check for an empty variable")
		}
		return key, false, a, cmp.Or(keyErr, checkDetachedBool(fs, rest))
	}
	a.checkRepeats(fs)
	return key, true, a, nil
}

// ErrDetachedBool marks the error for arguments such as "-fair true".
var ErrDetachedBool = errors.New("takes no separate value")

// checkDetachedBool returns an error if fs stopped parsing args at what looks like the separate
// value of a boolean flag, as in "-fair true".
func checkDetachedBool(fs *flag.FlagSet, args []string) error {
	parsed := len(args) - fs.NArg()
	if parsed == 0 || !strings.HasPrefix(args[parsed-1], "-") {
		return nil
	}
	f := fs.Lookup(strings.TrimLeft(args[parsed-1], "-"))
	if f == nil || !isBoolFlag(f) {
		return nil
	}
	switch strings.ToLower(fs.Arg(0)) {
	case "true", "1", "yes", "on":
		return fmt.Errorf("flag -%s %w: write -%[1]s or -%[1]s=true", f.Name, ErrDetachedBool)
	case "false", "0", "no", "off":
		return fmt.Errorf("flag -%s %w: write -%[1]s=false", f.Name, ErrDetachedBool)
	}
	return nil
}

// ArgError reports an unexpected positional argument. Its message omits the argument,
// which may be a URL with a password.
type ArgError struct {
	Arg string // the text of the unexpected positional argument
}

// Error returns a message that does not include the argument.
func (ArgError) Error() string {
	return "unexpected argument: flags must start with -, and addresses belong in -nodes (quote a list that contains spaces)"
}

// IntFlag defines an integer flag with a value in the range [1, most].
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

// DurationFlag defines a duration flag with a value in the range [least, most].
func DurationFlag(fs *flag.FlagSet, p *time.Duration, name string, least, most time.Duration) {
	example := min(max(*p, least, 50*time.Millisecond), most)
	limit := most.String()
	if day := 24 * time.Hour; most > day && most%day == 0 {
		limit = fmt.Sprintf("%dd", most/day)
	}
	fs.Func(name, "", func(text string) error {
		d, err := parseDuration(text)
		if err == nil && d >= least && d <= most {
			*p = d
			return nil
		}
		want := fmt.Sprintf("want a duration from %v to %v, such as %v", least, limit, example)
		if err != nil && bareNumber.MatchString(text) {
			want += "; the unit is missing: for seconds, write " + text + "s"
		} else if err != nil {
			want += "; the units are ms, s, m, h and d"
		}
		return errors.New(want)
	})
}

var (
	bareNumber = regexp.MustCompile(`^\d*\.?\d+$`)
	withDays   = regexp.MustCompile(`^(\d{1,4}(?:\.\d+)?)d(\d.*)?$`)
)

// parseDuration is like time.ParseDuration, but also accepts leading days, as in 6d12h.
func parseDuration(text string) (time.Duration, error) {
	if m := withDays.FindStringSubmatch(text); m != nil {
		days, _ := strconv.ParseFloat(m[1], 64)
		text = strconv.FormatFloat(24*days, 'f', -1, 64) + "h" + m[2]
	}
	return time.ParseDuration(text)
}

// CheckFraction checks a duration flag that is limited to a fraction of another flag. It returns an
// error if value exceeds limit. The other arguments are used only in the error message. For example,
// to limit -hold to half of -ttl:
//
//	CheckFraction("hold", hold, "half", "ttl", ttl, ttl/2)
func CheckFraction(name string, value time.Duration, part string, of string, whole, limit time.Duration) error {
	if value <= limit {
		return nil
	}
	return fmt.Errorf("invalid value %v for flag -%s: want at most %s of -%s %v (%v)", value, name, part, of, whole, limit)
}
