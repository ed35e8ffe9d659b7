package serve

import (
	"strings"
	"testing"
	"time"
)

func TestParseErrorNamesInvalidFlag(t *testing.T) {
	t.Setenv("DATABASE_URL", "")
	right := map[string]string{
		"-db": "postgres://u:secret@h/shop", "-locks": "redis://a:1,redis://b:1,redis://c:1",
		"-records": "redis://d:1", "-partner": "https://pay.example.com",
	}
	with := func(name, value string) (args []string) {
		for n, v := range right {
			if n != name {
				args = append(args, n, v)
			}
		}
		return append(args, name, value)
	}
	if s, err := Parse(with("-lease", "20s"), nil); err != nil || len(s.Locks) != 3 || s.Lease != 20*time.Second || !s.PartnerIDs {
		t.Errorf("%+v, %v", s, err)
	}
	for _, c := range []struct{ name, value, want string }{
		{"-db", "", "postgres://"},
		{"-db", "postgres://u:secret@h:port/shop", "postgres://"},
		{"-locks", "", "independent"},
		{"-locks", "redis://a:1,b", "URL 2 of 2"},
		{"-locks", "http://a:1", "URL 1 of 1"},
		{"-records", "", "postgres"},
		{"-records", "mysql", "redis://"},
		{"-records", "redis+sentinel://:secret@s:1?master_name=m", "one Redis server"},
		{"-records", "redis://:secret@n:1?addr=n:2", "one Redis server"},
		{"-partner", "pay.example.com", "https://"},
		{"-redis-down", "panic", "refuse"},
		{"-lock-ttl", "1h", "6s"},
		{"-lock-ttl", "3", "-lock-ttl"},
		{"-lease", "1ms", "500ms"},
		{"-listen", "8080", "127.0.0.1:"},
		{"-nonsense", "1", "-nonsense"},
	} {
		_, err := Parse(with(c.name, c.value), nil)
		if err == nil || !strings.Contains(err.Error(), c.name) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %q: %v, want %q", c.name, c.value, err, c.want)
		} else if strings.Contains(err.Error(), "secret") || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s %q: %v", c.name, c.value, err)
		}
	}
}

func TestParseRedisAddresses(t *testing.T) {
	parse := func(args ...string) (Settings, error) {
		return Parse(append([]string{"-db", "postgres://h/shop", "-partner", "http://h", "-records", "d:1\n", "-locks", "a:1"}, args...), nil)
	}
	s, err := parse("-locks", "valkey://:p,q@b:1\nREDIS://c:1\n")
	if err != nil || strings.Join(s.Locks, " ") != "redis://a:1 redis://:p,q@b:1 redis://c:1" || s.Records != "redis://d:1" {
		t.Errorf("got %q, %q, %v", s.Locks, s.Records, err)
	}
	for _, args := range [][]string{
		{"-locks", "redis://b:1,,redis://c:1"},
		{"-records", "redis://u:1/secret@h"},
		{"-records", "d:1,e:1"},
		{"redis://:secret@b:1"},
		{"-locks redis://:secret@b:1"},
		{"-lock-ttl", `redis://:a"secret@b:1`},
		{"-strict=true\rPASSWORD=secret"},
		{"-lease\nPASSWORD:secret"},
	} {
		if _, err := parse(args...); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v, want an error without the password", args, err)
		}
	}
}
