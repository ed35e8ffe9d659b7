package redisreply

import "testing"

const sha = "ff967d0ae0e68b4f9e360fa91c54598bc25ad9b6"

// The inputs are error replies from Redis 6.0, 7.0 and 8.0 and Valkey 9.
func TestReasonIsTheSameInEveryVersion(t *testing.T) {
	for want, texts := range map[string][]string{
		"READONLY You can't write against a read only replica.": {
			"READONLY You can't write against a read only replica.",
			"ERR Error running script (call to f_" + sha + "): @user_script:1: @user_script: 1: -READONLY You can't write against a read only replica.",
			"@user_script: 1: -READONLY You can't write against a read only replica.",
			"READONLY You can't write against a read only replica. script: " + sha + ", on @user_script:1.",
			"READONLY You can't write against a read only replica. script: on @user_script:1.",
		},
		"WRONGTYPE Operation against a key holding the wrong kind of value": {
			"ERR Error running script (call to f_" + sha + "): @user_script:12: WRONGTYPE Operation against a key holding the wrong kind of value",
			"WRONGTYPE Operation against a key holding the wrong kind of value script: " + sha + ", on @user_script:12.",
		},
		"ERR The user executing the script can't run this command or subcommand": {
			"ERR Error running script (call to f_" + sha + "): @user_script:1: @user_script: 1: The user executing the script can't run this command or subcommand",
			"ERR The user executing the script can't run this command or subcommand script: " + sha + ", on @user_script:1.",
		},
		"ERR user_script:1: boom": {
			"ERR Error running script (call to f_" + sha + "): @user_script:1: user_script:1: boom",
			"ERR user_script:1: boom script: on @user_script:1.",
		},
		"BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.": {
			"BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
		},
		"ERR Error compiling script (new function): user_script:1: '=' expected near 'bar'": {
			"ERR Error compiling script (new function): user_script:1: '=' expected near 'bar'",
		},
		"ERR unknown command 'x', with args beginning with: '@user_script: 1: -READONLY'": {
			"ERR unknown command 'x', with args beginning with: '@user_script: 1: -READONLY'",
		},
		"": {""},
	} {
		for _, text := range texts {
			if got := Reason(text); got != want {
				t.Errorf("%s\ngot %q,\nwant %q", text, got, want)
			}
		}
	}
}
