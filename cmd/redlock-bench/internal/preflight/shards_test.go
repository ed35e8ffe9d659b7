package preflight

import "testing"

func TestClusterURLKeepsLoginButNotPassword(t *testing.T) {
	for server, want := range map[string]string{
		"redis://h:7000":                  "redis+cluster://h:7000?shards=3",
		"rediss://u:hunter2@[::1]:7000/0": "rediss+cluster://u:PASSWORD@[::1]:7000?shards=3",
		"rediss://h?skip_verify=true":     "rediss+cluster://h:6379?shards=3&skip_verify=true",
		"unix:///run/redis.sock":          "redis+cluster://HOST:PORT?shards=3",
	} {
		if got := clusterURL(server); got != want {
			t.Errorf("%s: got %s, want %s", server, got, want)
		}
	}
}
