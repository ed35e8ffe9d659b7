package cli

import (
	"slices"
	"strings"
	"testing"
)

func TestParseNodesSplitsURLs(t *testing.T) {
	for text, want := range map[string][]string{
		"redis://h":                            {"redis://h"},
		"redis://a:1,redis://b:2":              {"redis://a:1", "redis://b:2"},
		"redis://a:1, rediss://b:2/3":          {"redis://a:1", "rediss://b:2/3"},
		"redis://a:1,redis://b:2,":             {"redis://a:1", "redis://b:2"},
		"redis://[::1]:7000,unix:///run/r.s":   {"redis://[::1]:7000", "unix:///run/r.s"},
		"redis://u:p@h,redis://:p,q@h2:6380/1": {"redis://u:p@h", "redis://:p,q@h2:6380/1"},
	} {
		set, err := ParseNodes(text)
		if err != nil || set.Kind != KindRemote || set.Count != len(want) || !slices.Equal(set.URLs, want) {
			t.Errorf("%q: %+v, %v", text, set, err)
		}
	}
}

func TestPasswordsAreMasked(t *testing.T) {
	for u, want := range map[string]string{
		"redis://h:1":                        "redis://h:1",
		"redis://user:hunter2@h:1/2":         "redis://user:xxxxx@h:1/2",
		"redis://:hunter2@h:1":               "redis://:xxxxx@h:1",
		"redis://user@h:1":                   "redis://user@h:1",
		"rediss://user:hun%40ter2@[::1]:1/0": "rediss://user:xxxxx@[::1]:1/0",
		"unix://user:hunter2@/run/r.s?db=1":  "unix://user:xxxxx@/run/r.s",
		"redis+sentinel://:hunter2@h:1?master_name=m&password=hunter2": "redis+sentinel://:xxxxx@h:1?master_name=m",
		"redis://h:1?client_name=hunter2#hunt2":                        "redis://h:1",
	} {
		if got := RedactURL(u); got != want {
			t.Errorf("%s is shown as %s, want %s", u, got, want)
		}
	}
}

func TestParseRemoteNodesRejectsDuplicateGroups(t *testing.T) {
	for text, duplicate := range map[string]bool{
		"redis+sentinel://a?master_name=m redis+sentinel://a?master_name=n":                           false,
		"redis+sentinel://a?master_name=m&addr=b:26379 redis+sentinel://b?master_name=m&addr=a:26379": true,
		"redis+cluster://a redis+cluster://b":                                                         false,
		"redis+cluster://a redis+cluster://:p@A:6379":                                                 true,
	} {
		if _, err := ParseRemoteNodes([]string{text}); (err != nil) != duplicate {
			t.Errorf("%q: got error %v, want duplicate = %v", text, err, duplicate)
		}
	}
}

func TestParseRemoteNodesReadsEnvironment(t *testing.T) {
	for _, test := range []struct {
		env   string
		flags []string
		count int
		err   string
	}{
		{env: "a:1,b:1,c:1", count: 3},
		{env: " a:1\r\nb:1\tc:1\n", count: 3},
		{env: "a:1,b:1,c:1", flags: []string{"d:1"}, count: 1},
		{env: "a:1,b:1,c:1", flags: []string{""}, err: "flag -nodes: "},
		{env: "# locks\na:1; b:1 # east\nc:1", count: 3},
		{env: `["a:1", "[::1]:1", "redis://:p;q@b"]`, count: 3},
		{env: strings.Repeat("a:1,", 3600), err: "REDLOCK_NODES: too many nodes (3600): need 1 to 15"},
		{flags: []string{strings.Repeat("a:1 ", 3600)}, err: "flag -nodes: too many nodes (3600): need 1 to 15"},
		{env: " ", err: "want the addresses of all your nodes, here or in REDLOCK_NODES"},
		{env: "a:1,http://:hunter2@b", err: "REDLOCK_NODES: "},
		{env: "a:1,a:1", err: "REDLOCK_NODES: duplicate node"},
	} {
		t.Setenv(NodesEnv, test.env)
		set, err := ParseRemoteNodes(test.flags)
		if test.err == "" && (err != nil || set.Count != test.count) ||
			test.err != "" && (err == nil || !strings.Contains(err.Error(), test.err) || strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("%+v: got %d nodes, error %v", test, set.Count, err)
		}
	}
}

func TestNodesEnvCombinesWithOtherLists(t *testing.T) {
	t.Setenv(NodesEnv, "a:1\r\nredis://:p@b:2\r\n")
	set, err := ParseNodes("env", "c:3")
	if want := []string{"redis://a:1", "redis://:p@b:2", "redis://c:3"}; err != nil || !slices.Equal(set.URLs, want) {
		t.Errorf("got %q, %v; want %q", set.URLs, err, want)
	}
}

func TestNodesEnvErrorsNameVariable(t *testing.T) {
	for _, list := range []string{"", " \n", "env", "spawn:5", "http://:hunter2@a:1"} {
		t.Setenv(NodesEnv, list)
		_, err := ParseNodes("env")
		if err == nil || !strings.HasPrefix(err.Error(), NodesEnv) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got error %v", list, err)
		}
	}
}
