package rediserr

import (
	"errors"
	"net"
	"testing"

	"github.com/redis/go-redis/v9"
)

// The cases cover the wording of every supported server version.
func TestOfClassifiesErrorReplies(t *testing.T) {
	for text, want := range map[string]Kind{
		"NOPERM this user has no permissions to run the 'get' command or its subcommand":       Command,
		"NOPERM this user has no permissions to run the 'client|kill' command":                 Command,
		"NOPERM User locker has no permissions to run the 'get' command":                       Command,
		"ERR unknown command 'CONFIG', with args beginning with: 'get' 'save' ":                Unknown,
		"ERR unknown command `CONFIG`, with args beginning with: `get`, ":                      Unknown,
		"ERR unknown subcommand 'kill'. Try CLIENT HELP.":                                      Unknown,
		"ERR Unknown subcommand or wrong number of arguments for 'kill'. Try CLIENT HELP.":     Unknown,
		"NOPERM this user has no permissions to access one of the keys used as arguments":      Key,
		"NOPERM this user has no permissions to access one of the channels used as arguments":  Key,
		"NOPERM No permissions to access a channel":                                            Key,
		"NOPERM No permissions to access a key":                                                Key,
		"ERR syntax error":                                                                     Other,
		"ERR value is not an integer or out of range":                                          Other,
		"ERR client-id should be greater than 0":                                               Other,
		"NOSCRIPT No matching script. Please use EVAL.":                                        Other,
		"WRONGTYPE Operation against a key holding the wrong kind of value":                    Other,
		"MOVED 3999 127.0.0.1:6381":                                                            Other,
		"READONLY You can't write against a read only replica.":                                State,
		"MISCONF Redis is configured to save RDB snapshots, but it's currently unable to":      State,
		"OOM command not allowed when used memory > 'maxmemory'.":                              State,
		"NOREPLICAS Not enough good replicas to write.":                                        State,
		"LOADING Redis is loading the dataset in memory":                                       State,
		"CLUSTERDOWN The cluster is down":                                                      State,
		"MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.":     State,
		"BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSA.": State,
	} {
		if got := Of(Error(text)); got != want {
			t.Errorf("%s: %d, want %d", text, got, want)
		}
	}
	for _, err := range []error{nil, redis.Nil, errors.New("reset by peer")} {
		if got := Of(err); got != Other {
			t.Errorf("%v: %d", err, got)
		}
	}
}

// Guessing a remedy for an unrecognized error would mislead the operator.
func TestUnknownCauseHasNoRemedy(t *testing.T) {
	for _, err := range []error{errors.New("the tunnel is gone"), Error("ERR the moon is full"), net.ErrClosed} {
		if got := Remedy(err); got != "" {
			t.Errorf("Remedy(%v) = %q, want no remedy", err, got)
		}
	}
}
