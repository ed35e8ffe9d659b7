package respfake

import (
	"strconv"
	"strings"
)

// markerHeading starts redlock's marker.lua, which every Locker without BestEffort runs.
const markerHeading = "-- Replaces the marker "

// Provision sets whether the first marker under each prefix is stored without a quarantine, as if
// redlock.InitUnused had written it. A Locker then counts the server's votes at once. A restart or
// FLUSHALL turns it off, so that it hides no loss of data.
func (s *Server) Provision(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.provisions = on
}

// swapMarker is marker.lua.
func (s *Server) swapMarker(tx *Tx, keys, argv []string) any {
	key, old, next := keys[0], argv[0], argv[1]
	value, _, _ := tx.Get(key)
	if value == "" && tx.find(key) != nil {
		value = "?"
	}
	if next == "" || value != old {
		return []any{value, tx.PTTL(key)}
	}
	// The fifth of a marker's six fields is the length of its quarantine.
	if fields := strings.Fields(next); len(fields) == 6 && s.provisions && old == "" && !s.marked[key] {
		fields[4] = "0"
		next = strings.Join(fields, " ")
	}
	tx.Set(key, next, SetOptions{KeepTTL: true})
	s.marked[key] = true
	if ms, _ := strconv.ParseInt(argv[2], 10, 64); ms != 0 {
		tx.PExpire(key, ms)
	}
	return []any{next, tx.PTTL(key)}
}
