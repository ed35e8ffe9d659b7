package serve

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/internal/redisaddr"
)

// Settings holds the flag values of "orders serve".
type Settings struct {
	Name, Listen string        // instance name for logs, and listen address
	DB           string        // PostgreSQL DSN
	Locks        []string      // URLs of the lock nodes
	Strict       bool          // whether to set redlock.Config.Strict
	Records      string        // Redis URL of the idempotency store, or "postgres"
	Partner      string        // base URL of the payment provider
	PartnerIDs   bool          // whether the provider deduplicates payments by ID
	RedisDown    string        // policy during a Redis outage: "database" or "refuse"
	LockTTL      time.Duration // TTL of product locks
	Lease        time.Duration // lease on idempotency records, payments and events
}

// maxTTL is the longest lock TTL that any instance may use. It must cover the
// 5s TTL of httpguard.SubmitOnce.
const maxTTL = 6 * time.Second

// Parse parses and validates the flags of "orders serve". If more is not nil,
// Parse calls it first to register additional flags.
func Parse(args []string, more func(*flag.FlagSet)) (Settings, error) {
	var s Settings
	fs := flag.NewFlagSet("serve", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	fs.StringVar(&s.Name, "name", fmt.Sprintf("pid%d", os.Getpid()), "")
	fs.StringVar(&s.Listen, "listen", "127.0.0.1:8081", "")
	fs.StringVar(&s.DB, "db", os.Getenv("DATABASE_URL"), "")
	var locks []string
	fs.Func("locks", "", func(list string) error {
		// A list that is given twice counts once.
		locks = append(slices.DeleteFunc(locks, func(earlier string) bool { return earlier == list }), list)
		return nil
	})
	fs.BoolVar(&s.Strict, "strict", false, "")
	fs.StringVar(&s.Records, "records", "", "")
	fs.StringVar(&s.Partner, "partner", "", "")
	fs.BoolVar(&s.PartnerIDs, "partner-ids", true, "")
	fs.StringVar(&s.RedisDown, "redis-down", "database", "")
	fs.DurationVar(&s.LockTTL, "lock-ttl", 3*time.Second, "")
	fs.DurationVar(&s.Lease, "lease", 15*time.Second, "")
	if more != nil {
		more(fs)
	}
	if err := fs.Parse(args); err != nil {
		return s, hidePassword(err)
	}
	if fs.NArg() > 0 {
		// Do not print the argument: it may contain a password.
		return s, errors.New("unexpected argument: want -name value, with quotes around a list that contains spaces")
	}
	if err := s.check(); err != nil {
		return s, err
	}
	err := s.parseAddresses(locks)
	return s, err
}

// mayBeSecret matches the part of an argument that can hold a password, in an error of package
// flag: all that follows a URL's scheme, or a control character such as the end of a pasted line.
var mayBeSecret = regexp.MustCompile(`(?s)(://|\\.|\p{Cc}).*?(" for [\w -]+: parse error)?$`)

// hidePassword shortens the argument that an error of package flag quotes.
func hidePassword(err error) error {
	if !mayBeSecret.MatchString(err.Error()) {
		return err
	}
	return errors.New(mayBeSecret.ReplaceAllString(err.Error(), "$1...$2"))
}

// parseAddresses sets Locks and normalizes Records.
func (s *Settings) parseAddresses(locks []string) (err error) {
	if len(locks) == 0 || len(locks) == 1 && locks[0] == "" {
		return errors.New("-locks is missing: want the addresses of three or five independent Redis masters, such as redis://10.0.0.1:6379")
	}
	if s.Locks, err = redisaddr.URLs(locks...); err != nil {
		return fmt.Errorf("-locks: %w", err)
	}
	if _, err := s.lockConfig(); err != nil {
		return err
	}
	if s.Records == "postgres" {
		return nil
	}
	const want = "-records: want postgres or one Redis address"
	addrs, err := redisaddr.Parse(s.Records)
	if err != nil {
		return fmt.Errorf("%s: %w", want, err)
	}
	if len(addrs) != 1 {
		return errors.New(want)
	}
	if addrs[0].IsGroup() {
		return errors.New("-records is a Sentinel or Cluster URL: want postgres or the address of one Redis server")
	}
	s.Records = addrs[0].URL
	return nil
}

func (s Settings) check() error {
	if s.DB == "" {
		return errors.New("-db is missing: pass a DSN such as postgres://user:password@host:5432/shop, or set DATABASE_URL")
	}
	if _, err := databaseConfig(s.DB); err != nil {
		return err
	}
	if _, _, err := net.SplitHostPort(s.Listen); err != nil {
		return fmt.Errorf("-listen is %q: want an address such as 127.0.0.1:8081", s.Listen)
	}
	if !isURL(s.Partner, "http", "https") {
		return errors.New("-partner is missing or invalid: want the URL of the payment provider, such as https://pay.example.com")
	}
	if s.RedisDown != "database" && s.RedisDown != "refuse" {
		return fmt.Errorf("-redis-down is %q: want database (continue without Redis) or refuse (respond with 503)", s.RedisDown)
	}
	if s.LockTTL < 100*time.Millisecond || s.LockTTL > maxTTL {
		return fmt.Errorf("-lock-ttl is %v: want 100ms to %v", s.LockTTL, maxTTL)
	}
	if s.Lease < 500*time.Millisecond || s.Lease > time.Hour {
		return fmt.Errorf("-lease is %v: want 500ms to 1h", s.Lease)
	}
	return nil
}

func isURL(text string, schemes ...string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	for _, scheme := range schemes {
		if u.Scheme == scheme && u.Host != "" {
			return true
		}
	}
	return false
}
