package nodes

import (
	"slices"
	"strings"
	"testing"
)

// composeListing is docker ps output for three projects: a complete cluster, an
// incomplete cluster and an unrelated application.
const composeListing = `a1,mine,node1,/home/me/docker-compose.cluster.yml
a2,mine,node2,/home/me/docker-compose.cluster.yml
a3,mine,node3,/home/me/docker-compose.cluster.yml
a4,mine,node4,/home/me/docker-compose.cluster.yml
a5,mine,node5,/home/me/docker-compose.cluster.yml
b1,half,node1,/home/me/half.yml,/home/me/more.yml
c1,shop,web,/srv/compose.yml
`

func TestContainersOfAProjectAreFound(t *testing.T) {
	for _, project := range []string{"", "mine"} {
		found, err := mastersOf(composeListing, project)
		if err != nil || !slices.Equal(found, []string{"a1", "a2", "a3", "a4", "a5"}) {
			t.Errorf("%q: %v, %v", project, found, err)
		}
	}
	second := strings.NewReplacer("a", "d", "mine", "other").Replace("a1,mine,node1,") + "docker-compose.cluster.yml\n"
	for _, test := range []struct{ listing, project, want string }{
		{"", "", "no containers found for docker-compose.cluster.yml: run docker compose -f docker-compose.cluster.yml up -d"},
		{composeListing, "yours", `no containers found for project "yours": run docker compose -p yours -f docker-compose.cluster.yml up -d`},
		{composeListing, "half", `project "half" has no node2: want node1 to node5`},
		{composeListing + second, "", "docker-compose.cluster.yml is used by several projects: want compose:PROJECT with one of mine, other"},
	} {
		if _, err := mastersOf(test.listing, test.project); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%q: error %v, want …%s…", test.project, err, test.want)
		}
	}
}

func TestContainersAreParsedFromInspectOutput(t *testing.T) {
	const good = `[{"State": {"Status": "running"}, "HostConfig": {"PortBindings": {"6379/tcp": [{"HostIp": "127.0.0.1", "HostPort": "7101"}]}},
		"NetworkSettings": {"Networks": {"mine_default": {"IPAddress": "172.18.0.2"}, "back": {}}}}]`
	c, err := parseInspect(good)
	if err != nil || c.addr != "127.0.0.1:7101" || !slices.Equal(c.networks, []string{"back", "mine_default"}) {
		t.Errorf("%+v, %v", c, err)
	}
	for _, host := range []string{`""`, `"0.0.0.0"`} {
		if c, err := parseInspect(strings.Replace(good, `"127.0.0.1"`, host, 1)); err != nil || c.addr != "127.0.0.1:7101" {
			t.Errorf("published on %s: %+v, %v", host, c, err)
		}
	}
	for text, want := range map[string]string{
		"": "unexpected output from docker inspect",
		strings.Replace(good, "running", "paused", 1):  "container is paused: all nodes must be running at the start",
		strings.Replace(good, "7101", "", 1):           "port 6379/tcp is not published on a fixed host port",
		strings.Replace(good, "6379/tcp", "80/tcp", 1): "port 6379/tcp is not published on a fixed host port",
	} {
		if _, err := parseInspect(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want …%s…", err, want)
		}
	}
}
