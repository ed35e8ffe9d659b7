package redlock_test

import "github.com/quorumlock/quorumlock/redlock"

func Example() {
	redlock.InExample()
}
