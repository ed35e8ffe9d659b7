package respfake

import (
	"slices"
	"time"
)

// A keyspace holds the keys of one database. Expired keys are deleted on
// access.
type keyspace map[string]*entry

type entry struct {
	text  string
	list  []string // non-nil if the value is a list
	until int64    // expiry in Unix milliseconds; 0 means no TTL
}

// A Tx provides atomic access to one database at a fixed time, as a Redis
// script has. It is valid only until the function that received it returns.
type Tx struct {
	keys   keyspace
	now    time.Time
	denied string // error reply for writes; empty if writes are allowed
}

// checkWritable aborts the script by panicking with a denial if the server
// rejects writes.
func (tx *Tx) checkWritable() {
	if tx.denied != "" {
		panic(denial(tx.denied))
	}
}

// SetOptions holds the options for [Tx.Set].
type SetOptions struct {
	NX      bool          // set the key only if it does not exist
	XX      bool          // set the key only if it exists
	KeepTTL bool          // keep the existing expiry unless TTL is set
	TTL     time.Duration // time to live, truncated to milliseconds; zero means none
}

// find returns the entry for key, or nil if key is missing or expired. As in
// Redis, a key still exists during the millisecond of its expiry time.
func (tx *Tx) find(key string) *entry {
	e := tx.keys[key]
	if e != nil && e.until != 0 && tx.now.UnixMilli() > e.until {
		delete(tx.keys, key)
		return nil
	}
	return e
}

// Get returns the string stored at key and reports whether it was found. It
// returns [ErrWrongType] if key holds a list.
func (tx *Tx) Get(key string) (text string, found bool, err error) {
	e := tx.find(key)
	switch {
	case e == nil:
		return "", false, nil
	case e.list != nil:
		return "", false, ErrWrongType
	}
	return e.text, true, nil
}

// MGet returns the string stored at each key. An element is nil if its key is
// missing or holds another type.
func (tx *Tx) MGet(keys ...string) []any {
	out := make([]any, len(keys))
	for i, key := range keys {
		if text, found, _ := tx.Get(key); found {
			out[i] = text
		}
	}
	return out
}

// Set stores text at key, replacing a value of any type. It reports false if
// the NX or XX option prevented the write.
func (tx *Tx) Set(key, text string, how SetOptions) bool {
	tx.checkWritable()
	old := tx.find(key)
	if how.NX && old != nil || how.XX && old == nil {
		return false
	}
	e := &entry{text: text}
	if how.KeepTTL && old != nil {
		e.until = old.until
	}
	if ms := how.TTL.Milliseconds(); ms > 0 {
		e.until = tx.now.UnixMilli() + ms
	}
	tx.keys[key] = e
	return true
}

// Push prepends each item in turn to the list at key, like LPUSH, and returns
// the new length. It returns [ErrWrongType] if key holds a string.
func (tx *Tx) Push(key string, items ...string) (int, error) {
	tx.checkWritable()
	e := tx.find(key)
	if e == nil {
		e = &entry{list: []string{}}
		tx.keys[key] = e
	}
	if e.list == nil {
		return 0, ErrWrongType
	}
	for _, item := range items {
		e.list = slices.Insert(e.list, 0, item)
	}
	return len(e.list), nil
}

// Del deletes keys and returns the number that existed.
func (tx *Tx) Del(keys ...string) int {
	tx.checkWritable()
	n := 0
	for _, key := range keys {
		if tx.find(key) != nil {
			delete(tx.keys, key)
			n++
		}
	}
	return n
}

// PTTL returns the remaining TTL of key in milliseconds, -1 if key has no TTL,
// or -2 if key does not exist.
func (tx *Tx) PTTL(key string) int64 {
	e := tx.find(key)
	switch {
	case e == nil:
		return -2
	case e.until == 0:
		return -1
	}
	return e.until - tx.now.UnixMilli()
}

// PExpire sets the TTL of key to ms milliseconds and reports whether key
// existed. If ms <= 0, it deletes key.
func (tx *Tx) PExpire(key string, ms int64) bool {
	tx.checkWritable()
	e := tx.find(key)
	if e == nil {
		return false
	}
	e.until = tx.now.UnixMilli() + ms
	if ms <= 0 {
		delete(tx.keys, key)
	}
	return true
}

// Type returns the type of key: "string", "list", or "none" if key does not
// exist.
func (tx *Tx) Type(key string) string {
	e := tx.find(key)
	switch {
	case e == nil:
		return "none"
	case e.list != nil:
		return "list"
	}
	return "string"
}

// Keys returns the names of all keys, sorted.
func (tx *Tx) Keys() []string {
	var names []string
	for name := range tx.keys {
		if tx.find(name) != nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Do calls f with exclusive access to database db, so that a test can inspect
// or set up keys. It works during [Server.Hang] and adds nothing to
// [Server.Log]. f must not call methods of s.
func (s *Server) Do(db int, f func(tx *Tx)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.tx(db, time.Now()))
}

func (s *Server) tx(db int, now time.Time) *Tx { return &Tx{keys: s.dbs[db], now: now} }

func (s *Server) flush() {
	for i := range s.dbs {
		s.dbs[i] = make(keyspace)
	}
}
