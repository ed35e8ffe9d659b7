package fence

import (
	"errors"
	"fmt"
	"strconv"
)

// ErrStale indicates that a write or claim was rejected because the resource
// has seen a higher fencing token. Nothing was written. The caller no longer
// holds the lock and should stop: retrying with the same token always fails.
//
// A [Row] allows only one write per lease, so it also returns ErrStale if the
// same lease has already updated the row.
var ErrStale = errors.New("fence: stale fencing token")

// A Token is a fencing token. Each lease on a key has a higher token than all
// earlier leases on that key. The zero value means no token.
//
// Only the order of tokens is meaningful. Gaps are normal, so do not subtract
// tokens or predict the next one. Tokens are below 2^53 and therefore remain
// exact as double-precision numbers in JSON, JavaScript and Lua. Store them in
// a BIGINT column; 32 bits are not enough.
//
// Packages database/sql and encoding/json encode a Token as a number. For APIs
// that do not accept the type, such as go-redis, use [Token.String].
type Token int64

// largest is the highest valid token. Above it, a float64 cannot distinguish
// all consecutive integers.
const largest Token = 1<<53 - 1

// Valid reports whether t is greater than 0 and less than 2^53. The methods
// that claim or write to a resource reject an invalid token with an error other
// than [ErrStale].
func (t Token) Valid() bool { return t > 0 && t <= largest }

// String returns t in decimal. The zero Token is "0".
func (t Token) String() string { return strconv.FormatInt(int64(t), 10) }

func (t Token) check() error {
	switch {
	case t == 0:
		return errors.New("fence: lease has no fencing token: set redlock.Config.Fenced")
	case !t.Valid():
		return fmt.Errorf("fence: invalid fencing token %s: want a value above 0 and below 2^53", t)
	}
	return nil
}
