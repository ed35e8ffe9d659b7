// Package stored defines the names and encodings of what nodes keep in Redis: the keys and
// channels beside a lock, the rosters of readers and waiters, and the records of jobs. It also
// matches keys against patterns, and recognizes other libraries' locks. It does no I/O.
//
// The names and encodings are stored formats: processes of different releases must agree on them.
package stored
