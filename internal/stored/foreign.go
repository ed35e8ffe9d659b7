package stored

import (
	"regexp"
	"strings"
)

// By default, redsync and redislock both encode 16 random bytes in base64.
var (
	redsync   = regexp.MustCompile(`^[A-Za-z0-9+/]{22}==$`)
	redislock = regexp.MustCompile(`^[\w-]{22}$`)
)

// IsRedsync reports whether value has the form of a redsync mutex's default value.
func IsRedsync(value string) bool { return redsync.MatchString(value) }

// IsForeignLock reports whether value is probably a lock of redsync or redislock. It is for
// callers that have only the value to go by, so it also checks that the four unused
// bits of the last digit are zero.
func IsForeignLock(value string) bool {
	return (IsRedsync(value) || redislock.MatchString(value)) && strings.IndexByte("AQgw", value[21]) >= 0
}
