package cli

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/internal/stored"
)

// PrefixEnv is the environment variable that supplies the default of the -prefix flag.
const PrefixEnv = "REDLOCK_PREFIX"

// A Prefix is a key prefix and its origin.
type Prefix struct {
	Text    string // the value for Config.KeyPrefix
	FromEnv bool   // the prefix came from $REDLOCK_PREFIX, not from -prefix, and is not empty
}

// PrefixFlag defines the -prefix flag, whose default is the value of [PrefixEnv].
func PrefixFlag(fs *flag.FlagSet, p *string) {
	fs.StringVar(p, "prefix", os.Getenv(PrefixEnv), "")
}

// ParsedPrefix returns the value of the flag that [PrefixFlag] defined in fs, which must
// have been parsed.
func ParsedPrefix(fs *flag.FlagSet) Prefix {
	text, given := fs.Lookup("prefix").Value.String(), false
	fs.Visit(func(f *flag.Flag) { given = given || f.Name == "prefix" })
	return Prefix{Text: text, FromEnv: !given && text != ""}
}

// Setting returns the name of the flag or variable that changes p.
func (p Prefix) Setting() string {
	if p.FromEnv {
		return PrefixEnv
	}
	return "-prefix"
}

// String describes p for a message, as in `prefix "lock:" from REDLOCK_PREFIX`.
func (p Prefix) String() string {
	return fmt.Sprintf("prefix %+q from %s", stored.Excerpt(p.Text), p.Setting())
}

// TaggedExample returns an example, for messages, of setting p's flag or variable to a hash tag.
func (p Prefix) TaggedExample() string {
	if p.FromEnv {
		return PrefixEnv + "='{locks}:'"
	}
	return "-prefix '{locks}:'"
}

// source returns the origin of p, for the start of an error message.
func (p Prefix) source() string {
	if p.FromEnv {
		return PrefixEnv
	}
	return "flag -prefix"
}

// Warn prints a warning to c.Stderr if p has a [Prefix.Fault]. No command corrects such a prefix:
// other clients may have the same one, and trimming it would give their locks a second holder.
func (p Prefix) Warn(c Console) {
	if fault := p.Fault(); fault != "" {
		c.warn(fmt.Sprintf("%v %s; it is used unchanged, so locks are shared only with clients that have exactly this prefix", p, fault))
	}
}

// Fault describes the characters of p that are probably unintended, or returns "" if it has none.
func (p Prefix) Fault() string {
	switch {
	case strings.HasSuffix(p.Text, "\r"):
		return "ends with a carriage return, as from a file with CRLF line endings"
	case strings.TrimSpace(p.Text) != p.Text:
		return "starts or ends with white space"
	case !utf8.ValidString(p.Text):
		return "is not valid UTF-8"
	case strings.ContainsFunc(p.Text, isInvisible):
		return "contains a control or invisible character"
	case quoted.MatchString(p.Text):
		return "includes its quotation marks, as from docker run --env-file"
	case strings.Contains(p.Text, " #"):
		return "includes a comment, as from docker run --env-file"
	}
	return ""
}

// HasDamagedEnds reports whether key is in quotation marks, or has white space or a byte order mark at either end.
func HasDamagedEnds(key string) bool {
	return strings.Trim(strings.TrimSpace(key), "\ufeff") != key || quoted.MatchString(key)
}

// quoted matches text in quotation marks, and any comment that follows it in a file of variables.
var quoted = regexp.MustCompile(`^["'“‘].*["'”’](?:\s+#.*)?$`)

// isInvisible reports whether r has no glyph, or looks like an ASCII space but is not one.
func isInvisible(r rune) bool {
	return !unicode.IsPrint(r) || unicode.In(r, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector)
}

// CheckPrefix returns an error if p lacks the hash tag that a Cluster without shards=3 requires, or if
// p would break the hash tags that shards add.
func (s NodeSet) CheckPrefix(p Prefix) error {
	i := slices.IndexFunc(s.URLs, func(u string) bool { a := mustParse(u); return a.Cluster != nil && !a.Sharded })
	if i < 0 || stored.HasHashTag(p.Text) {
		return s.CheckShardPrefix(p)
	}
	return fmt.Errorf("%s: node %d is a Cluster, which requires a hash tag to keep all keys in one slot, as in %s; "+
		"adding one renames the keys, so stop all clients first; if your clients use three shards, add shards=3 to the URL instead",
		p.source(), i+1, p.TaggedExample())
}

// CheckShardPrefix returns an error if s has shards and p contains "{", which would break their tags.
func (s NodeSet) CheckShardPrefix(p Prefix) error {
	if stored.CanPrecedeTag(p.Text) || !s.HasShards() {
		return nil
	}
	return fmt.Errorf("%s: shards=3 adds its own hash tags: remove the braces or, if your clients lock in one slot, that option; "+
		"the two kinds of client do not exclude each other", p.source())
}
