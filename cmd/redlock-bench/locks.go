package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/redlock"
)

// lockList is which locks nodes hold. As JSON its field names stay what they are; fields
// may be added.
type lockList struct {
	Asked  time.Time   `json:"asked"`
	Nodes  []askedNode `json:"nodes"`
	Quorum int         `json:"quorum"`
	Locks  []foundLock `json:"locks"`
}

type askedNode struct {
	Node  string `json:"node"`
	Error string `json:"error,omitempty"`
}

// foundLock is what nodes hold for one lease.
type foundLock struct {
	Key    string  `json:"key"`
	Holder string  `json:"holder"`         // the token's digest
	Name   string  `json:"name,omitempty"` // the holder's Config.Name
	LeftMS float64 `json:"left_ms"`        // on a majority, or on as many as there are
	Votes  int     `json:"votes"`          // how many nodes hold it
	Held   bool    `json:"held"`           // they are a majority

	token string
	left  map[int]time.Duration // by node: a scan may name a key twice
}

// tokenText is what the lock puts under its keys: a UUID, and behind it the holder's name if
// he has one.
var tokenText = regexp.MustCompile(`^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}(?: (.+))?$`)

// locksCommand prints the locks that nodes hold.
func locksCommand(args []string, c console) (int, error) {
	s, err := parseLocks(args)
	if err != nil {
		return 0, err
	}
	return perform(s.json, c, func(ctx context.Context, text io.Writer) (lockList, error) {
		l := find(ctx, s.nodes, func(ctx context.Context, c *redis.Client, each func(keys []string) error) error {
			var refusal error
			for cursor := uint64(0); ; {
				keys, next, err := c.ScanType(ctx, cursor, s.match, 1000, "string").Result()
				if err != nil {
					return err
				}
				err = each(keys)
				if _, refused := errors.AsType[redis.Error](err); refused { // this user may see others
					refusal, err = cmp.Or(refusal, err), nil
				}
				if err != nil || next == 0 {
					return cmp.Or(err, refusal)
				}
				cursor = next
			}
		})
		fmt.Fprint(text, l.text())
		return l, context.Cause(ctx)
	}, func(l lockList, err error, interrupted bool) int {
		switch {
		case interrupted:
			return exitInterrupted
		case err != nil || l.untold():
			return exitProblems
		case l.silent() > 0:
			return exitWarned
		}
		return exitClean
	}), nil
}

// keysOf calls each with the names of keys to look at, some at a time.
type keysOf func(ctx context.Context, c *redis.Client, each func(keys []string) error) error

// find asks all nodes at once for the locks among some keys.
func find(ctx context.Context, set nodeSet, keys keysOf) lockList {
	l := lockList{Asked: time.Now(), Nodes: make([]askedNode, len(set.URLs)), Quorum: len(set.URLs)/2 + 1, Locks: []foundLock{}}
	found := map[[2]string]*foundLock{}
	var mu sync.Mutex // guards found
	var all sync.WaitGroup
	for i, u := range set.URLs {
		all.Go(func() {
			c := clientOf(u)
			defer c.Close()
			l.Nodes[i].Node = masked(u)
			err := keys(ctx, c, func(keys []string) error {
				values, left, err := read(ctx, c, keys)
				mu.Lock()
				defer mu.Unlock()
				for j, token := range values {
					name := tokenText.FindStringSubmatch(token)
					if name == nil || left[j] <= 0 {
						continue
					}
					f := found[[2]string{keys[j], token}]
					if f == nil {
						f = &foundLock{Key: keys[j], Holder: redlock.Token(token).Digest(), Name: name[1], token: token, left: map[int]time.Duration{}}
						found[[2]string{keys[j], token}] = f
					}
					f.left[i] = left[j]
				}
				return err
			})
			if err != nil {
				l.Nodes[i].Error = redisaddr.ExplainTLS(err, c.Options()).Error()
			}
		})
	}
	all.Wait()
	for _, f := range found {
		left := slices.Sorted(maps.Values(f.left))
		f.Votes = len(left)
		f.Held = f.Votes >= l.Quorum
		f.LeftMS = millis(left[max(0, f.Votes-l.Quorum)]) // the majority is gone when one of its last members is
		l.Locks = append(l.Locks, *f)
	}
	slices.SortFunc(l.Locks, func(a, b foundLock) int {
		if a.Key != b.Key {
			return strings.Compare(a.Key, b.Key)
		}
		return b.Votes - a.Votes
	})
	return l
}

func clientOf(nodeURL string) *redis.Client {
	options := mustParseURL(nodeURL)
	options.ContextTimeoutEnabled, options.MaxRetries, options.DialerRetries = true, -1, 1
	return redis.NewClient(options)
}

// read is what keys hold, "" for what is none or no string, and for how much longer. The
// error may be that of one of them.
func read(ctx context.Context, c *redis.Client, keys []string) (values []string, left []time.Duration, err error) {
	if len(keys) == 0 {
		return nil, nil, nil
	}
	p := c.Pipeline()
	var gets []*redis.StringCmd
	var ends []*redis.DurationCmd
	for _, key := range keys {
		gets, ends = append(gets, p.Get(ctx, key)), append(ends, p.PTTL(ctx, key))
	}
	if _, err = p.Exec(ctx); err != nil {
		if _, says := errors.AsType[redis.Error](err); !says {
			return nil, nil, err
		}
		err = nil
	}
	for i := range keys {
		values, left = append(values, gets[i].Val()), append(left, ends[i].Val())
		if said := gets[i].Err(); !errors.Is(said, redis.Nil) && !redis.HasErrorPrefix(said, "WRONGTYPE") {
			err = cmp.Or(err, said, ends[i].Err())
		}
	}
	return values, left, err
}

// silent is how many nodes have not told all.
func (l lockList) silent() (n int) {
	for _, node := range l.Nodes {
		if node.Error != "" {
			n++
		}
	}
	return n
}

// untold reports whether too few nodes have told all to say that there is no lock.
func (l lockList) untold() bool { return l.silent() > len(l.Nodes)-l.Quorum }

// text is the list for people.
func (l lockList) text() string {
	var b strings.Builder
	if len(l.Locks) > 0 {
		w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.StripEscape)
		fmt.Fprintln(w, "key\theld by\tfor\tvotes")
		for _, f := range l.Locks {
			votes := fmt.Sprintf("%d of %d", f.Votes, len(l.Nodes))
			if !f.Held {
				votes += ", no majority"
			}
			fmt.Fprintf(w, "%s\t%s\t%v\t%s\n", inLine(f.Key), f.who(), f.remaining(), votes)
		}
		w.Flush()
	}
	for _, n := range l.Nodes {
		if n.Error != "" {
			fmt.Fprintf(&b, "%s does not tell all: %s\n", n.Node, inLine(n.Error))
		}
	}
	if len(l.Locks) == 0 && !l.untold() {
		b.WriteString("no locks\n")
	}
	return b.String()
}

// who is the holder in words.
func (f foundLock) who() string {
	if f.Name == "" {
		return f.Holder
	}
	return fmt.Sprintf("%s (%s)", inLine(f.Name), f.Holder)
}

func (f foundLock) remaining() time.Duration {
	return time.Duration(f.LeftMS * float64(time.Millisecond)).Round(100 * time.Millisecond)
}
