package redisaddr

import (
	"fmt"
	"net/url"
	"reflect"
	"strings"
	"testing"
)

// describe returns the fields of a that select a server and authenticate to it.
func describe(a Address) string {
	switch s, c := a.Sentinel, a.Cluster; {
	case s != nil:
		return fmt.Sprintf("sentinel %s/%d %v %s:%s %s:%s tls=%t", s.MasterName, s.DB, s.SentinelAddrs,
			s.SentinelUsername, s.SentinelPassword, s.Username, s.Password, s.TLSConfig != nil)
	case a.Sharded:
		return "shards of " + describe(Address{Cluster: c})
	case c != nil:
		return fmt.Sprintf("cluster %v %s:%s tls=%t", c.Addrs, c.Username, c.Password, c.TLSConfig != nil)
	}
	return a.Options.Addr
}

var groupLists = map[string]string{
	"redis+sentinel://su:sp@a:1/2?master_name=m&addr=b:2&addr=c:3&username=u&password=p": "sentinel m/2 [a:1 b:2 c:3] su:sp u:p tls=false",

	"ValkeyS+Sentinel://a?master_name=m":                "sentinel m/0 [a:26379] : : tls=true",
	"rediss://[::1]?master_name=m&replica_only=false":   "sentinel m/0 [[::1]:26379] : : tls=true",
	"redis://a?addr=b:2&master_name=m&password=p@,%26q": "sentinel m/0 [a:26379 b:2] : :p@,&q tls=false",
	"redis+cluster://u:p,q@a:1?addr=b:2":                "cluster [a:1 b:2] u:p,q tls=false",
	"REDISS+CLUSTER://a/0?db=0":                         "cluster [a:6379] : tls=true",
	"valkey://a?addr=[::1]:2":                           "cluster [a:6379 [::1]:2] : tls=false",
	"redis+cluster://a?shards=3&addr=b:2":               "shards of cluster [a:6379 b:2] : tls=false",
	"rediss://:p@a?shards=3&shards=3,":                  "shards of cluster [a:6379] :p tls=true",
	"sentinel:1,redis-cluster:2":                        "sentinel:1|redis-cluster:2",
	"redis://:p&addr=@a":                                "a:6379",

	"a:1,valkey+cluster://:p@b, redis+sentinel://c?master_name=m\r\nredis://d": "a:1|cluster [b:6379] :p tls=false|sentinel m/0 [c:26379] : : tls=false|d:6379",
	"unix:///a redis+cluster://b?addr=c:1,redis+cluster://d,":                  "/a|cluster [b:6379 c:1] : tls=false|cluster [d:6379] : tls=false",
}

func TestParseAcceptsGroups(t *testing.T) {
	for list, want := range groupLists {
		addrs, err := Parse(list)
		var got []string
		for _, addr := range addrs {
			got = append(got, describe(addr))
		}
		if err != nil || strings.Join(got, "|") != want {
			t.Errorf("Parse(%q) = %q, %v; want %q", list, got, err, want)
		}
	}
}

var groupErrors = map[string]string{
	"redis+sentinel://:secret@a":                           "missing master_name",
	"redis+sentinel://a?password=secret@x":                 "missing master_name",
	"redis://a?master_name=":                               "missing master_name",
	"redis+sentinel://?master_name=m":                      "missing host",
	"redis-sentinel://secret@a:1,b:2/0#m":                  "scheme: write redis+sentinel://",
	"sentinel://:secret@a:1;sentinel://b:2":                "scheme: write redis+sentinel://",
	"redis://a?client_name=x,sentinel://b":                 "scheme: write redis+sentinel://",
	"redis-cluster://a:1,b:2":                              "scheme: write redis+cluster://",
	"unix+cluster:///a":                                    "unsupported scheme",
	"redis+://a":                                           "unsupported scheme",
	"redis+sentinel://a#secret":                            "?master_name=",
	"redis+sentinel://a/secret":                            "not the master name",
	"redis+sentinel://a/0/1?master_name=m":                 "invalid database",
	"redis+sentinel://:secret@a:1,b:2/m":                   "multiple hosts: write redis+sentinel://",
	"redis+sentinel://a;b?master_name=m":                   "multiple hosts: write redis+sentinel://",
	"redis://a:1,b:2,c:3?master_name=m":                    "multiple hosts: write redis+sentinel://",
	"redis+cluster://a:1,b:2":                              "multiple hosts: write redis+cluster://",
	"redis+cluster://a:1 b":                                "multiple hosts: write redis+cluster://",
	"redis+cluster://a:1\nb:2":                             "full URL",
	"redis+cluster://a?addr=b:1,c:2":                       "repeat &addr",
	"redis://a?addr=b:1;c:2":                               "repeat addr",
	"redis+cluster://a?addr=secret":                        "one host:port",
	"redis+cluster://a?addr=b:65536":                       "invalid port",
	"redis+cluster://a:65536":                              "invalid port",
	"redis+cluster://a?shards=5":                           "write shards=3",
	"redis+cluster://a?shards":                             "write shards=3",
	"redis+cluster://a?shards=secret&shards=3":             "write shards=3",
	"redis+cluster://a?shard=3":                            `option "shard"`,
	"redis+cluster://a?addr=b:1?shards=3":                  "one host:port",
	"a:1?shards=3":                                         "write redis+cluster://",
	"redis://a?master_name=m&shards=3":                     "has no shards",
	"redis+cluster://a/1":                                  "only database 0",
	"redis+cluster://a?db=1":                               "only database 0",
	"redis+cluster://a?master_name=m":                      "use redis+sentinel://",
	"redis+cluster://a?password=secret":                    "precede the host",
	"redis+cluster://a?read_only=1":                        `remove the URL option "read_only"`,
	"redis+cluster://a?route_randomly=true":                `remove the URL option "route_randomly"`,
	"redis://a?master_name=m&replica_only=true":            `remove the URL option "replica_only"`,
	"redis://a?master_name=m&route_by_latency=true":        `remove the URL option "route_by_latency"`,
	"redis://a?master_name=m&master_name=n":                "single name",
	"redis://a?master_name=m,n":                            "single name",
	"redis://a?master_name=m&password=secret,b:2":          "full URL",
	"redis://a?master_name=m&password=secret;x":            "%3B",
	"redis://a?master_name=m&password=secret%":             "%25",
	"redis://a?master_name=m&password=x#secret":            "%23",
	"redis://a?master_name=m&password=x&secret":            "%26",
	"redis://a?master_name=m&password=x&pool_size=secret":  "pool_size",
	"redis+sentinel://u:1/secret@a?master_name=m":          "percent-encoded",
	"redis+cluster://u:1?secret@a":                         "percent-encoded",
	"redis://u:1?master_name=secret@a":                     "percent-encoded",
	"redis+sentinel://a?master_name=m&ssl_cert_reqs=maybe": `option "ssl_cert_reqs"`,
}

func TestParseNamesFixForGroups(t *testing.T) {
	for list, want := range groupErrors {
		_, err := Parse(list)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("Parse(%q) = %v, want %q and no password", list, err, want)
		}
	}
}

func FuzzParseRoundTrip(f *testing.F) {
	for _, table := range []map[string]string{groupLists, groupErrors, listFormats, listErrors} {
		for list := range table {
			f.Add(list)
		}
	}
	f.Fuzz(func(t *testing.T, list string) {
		addrs, _ := Parse(list)
		for _, addr := range addrs {
			if addr.IsGroup() == (addr.Options != nil) || addr.Sentinel != nil && addr.Cluster != nil {
				t.Fatalf("Parse(%q) returned %+v, want one kind of options", list, addr)
			}
			// The commands parse each URL again.
			if again, err := Parse(addr.URL); err != nil || len(again) != 1 {
				t.Fatalf("Parse(%q) = %+v, %v; want one address", addr.URL, again, err)
			}
			// DeepEqual cannot compare the function that dialer_retry_timeout sets.
			if !addr.IsGroup() || strings.Contains(addr.URL, "dialer_retry_timeout") {
				continue
			}
			if again, err := Parse(addr.URL); err != nil || !reflect.DeepEqual(again, []Address{addr}) {
				t.Errorf("Parse(%q) = %+v, %v; want %+v", addr.URL, again, err, addr)
			}
		}
	})
}

func FuzzParseGroupPassword(f *testing.F) {
	for _, seed := range []string{"", ",a:1,", "1/", "1?", "%", " ", "&", "&addr=", "&db=", ";", "#", " #", "\n#", `["`, "@a,sentinel://"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		password := text + "secret"
		for _, format := range []string{"redis+cluster://u:%s@a", "redis+sentinel://u:%s@a?master_name=m", "redis://a?master_name=m&password=%s"} {
			if _, err := Parse(fmt.Sprintf(format, password)); err != nil && strings.Contains(err.Error(), "secret") {
				t.Errorf("error contains the password: %v", err)
			}
		}
		user := url.UserPassword("u", password)
		list := fmt.Sprintf("redis+sentinel://%s@a?master_name=m&password=%s,redis+cluster://%[1]s@b", user, url.QueryEscape(password))
		addrs, err := Parse(list)
		if err != nil || len(addrs) != 2 || addrs[0].Sentinel.SentinelPassword != password ||
			addrs[0].Sentinel.Password != password || addrs[1].Cluster.Password != password {
			t.Errorf("Parse(%q) = %v, %v", list, addrs, err)
		}
	})
}
