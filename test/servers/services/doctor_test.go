package services

import (
	"errors"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/poll"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/test/tools/command"
)

func TestCommandsReportService(t *testing.T) {
	t.Parallel()
	const allowed = "-allow-unidentified -prefix {locks}:"
	for _, test := range []struct {
		service, args string
		status        int
		want          string
	}{
		{"ElastiCache 7.1", "doctor", command.ExitOK, "the first client with this key prefix will wait"},
		{"ElastiCache 7.1", "doctor -strict", command.ExitProblems, "no (no marker)"},
		{"Upstash", "doctor", command.ExitProblems, "it is Upstash"},
		{"Upstash", "init -allow-unidentified", command.ExitProblems, "it is Upstash"},
		{"Azure Cache", "doctor", command.ExitWarnings, "does not report whether it has replicas"},
		{"Enterprise, defaults", "doctor", command.ExitProblems, "1095d0h no volatile-lru"},
		{"Enterprise, defaults", "doctor", command.ExitProblems, "can evict locks"},
		{"Enterprise, defaults", "doctor -best-effort", command.ExitOK, "eviction (maxmemory-policy volatile-lru), which Config.BestEffort accepts"},
		{"ElastiCache Serverless", "doctor -best-effort -json -", command.ExitOK, `"best_effort": true`},
		{"ElastiCache Serverless", "doctor -best-effort", command.ExitOK, "verdict: works, with warnings"},
		{"ElastiCache Serverless", "doctor -best-effort -json -", command.ExitOK, `"severity": "warning"`},
		{"ElastiCache Serverless", "doctor -best-effort -prefix lock:", command.ExitOK, "stop all clients, then put a hash tag"},
		{"ElastiCache Serverless", "doctor -best-effort -prefix {locks}:", command.ExitOK, "verdict: fine"},
		{"ElastiCache Serverless", "doctor -allow-unidentified", command.ExitProblems, "put a hash tag"},
		{"Garnet, defaults", "doctor -best-effort", command.ExitProblems, "start Garnet with --lua --lua-transaction-mode"},
		{"Enterprise", "doctor -best-effort -strict", command.ExitUsage, "cannot be combined"},
		{"Enterprise", "init", command.ExitProblems, "-allow-unidentified"},
		{"Enterprise", "init " + allowed, command.ExitOK, "written in "},
		{"ElastiCache Serverless", "doctor " + allowed, command.ExitWarnings, "cluster of 1 no (no marker) unknown unknown unknown"},
		{"ElastiCache Serverless", "doctor -fenced " + allowed, command.ExitProblems, "unset Config.Fenced"},
		{"Azure Cache", "doctor -json -", command.ExitWarnings, `"unreported": [ "connected_slaves" ]`},
		{"Garnet, defaults", "doctor -json -", command.ExitProblems, `"refused_scripts": { "extend": "ERR This instance`},
		{"Garnet, defaults", "doctor", command.ExitProblems, "locks cannot be renewed or released: start Garnet with --lua --lua-transaction-mode"},
		{"Predixy", "doctor -allow-unidentified -fenced", command.ExitWarnings, "1 of 1 nodes may vote"},
		{"Envoy", "doctor -prefix {locks}:", command.ExitProblems, "-allow-unidentified"},
		{"Envoy", "doctor -best-effort", command.ExitOK, "verdict: fine"},
		{"Alibaba Cloud, script check", "doctor -best-effort", command.ExitProblems, "script_check_enable to 0"},
		{"Dragonfly", "doctor -allow-unidentified -fair", command.ExitProblems, "--default_lua_flags=allow-undeclared-keys"},
		{"Dragonfly", "doctor -strict -allow-unidentified", command.ExitProblems, "shortens the TTL"},
	} {
		t.Run(test.service+" "+test.args, func(t *testing.T) {
			t.Parallel()
			s := startService(t, services[test.service].profile)
			command.Check(t, test.status, test.want, append(strings.Fields(test.args), "-nodes", "redis://"+s.addr()+"?dial_timeout=1m")...)
		})
	}
}

func TestHashTagMakesClientsOfServerlessAgree(t *testing.T) {
	t.Parallel()
	s := startService(t, serverless)
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{s.addr()}, DialTimeout: patience})
	t.Cleanup(func() { client.Close() })
	for features, want := range map[string]error{"BestEffort": nil, "BestEffort tag": redlock.ErrHeld} {
		_, err := tryAcquire(t, s.nodes(), config(features), "report")
		check(t, err)
		second, err := redlock.Open(client, config(features))
		check(t, err)
		t.Cleanup(func() { abort(second) })
		if _, err := second.TryAcquire(t.Context(), "report"); !errors.Is(err, want) {
			t.Errorf("%s: the cluster client got %v, want %v", features, err, want)
		}
	}
	url := "redis+cluster://" + s.addr() + "?dial_timeout=1m"
	command.Check(t, command.ExitOK, "is on a Cluster of one shard", "doctor", "-best-effort", "-nodes", url+"&shards=3")
	command.Check(t, command.ExitOK, "verdict: fine", "doctor", "-best-effort", "-nodes", url, "-prefix", "{locks}:")
}

func TestDoctorWarnsOfClusterThatHidesItsSize(t *testing.T) {
	t.Parallel()
	p := serverless
	p.blocked = unknown("CONFIG", "CLUSTER INFO")
	command.Check(t, command.ExitOK, "is on a Cluster that may have one shard", "doctor", "-best-effort", "-nodes", "redis://"+startService(t, p).addr()+"?dial_timeout=1m")
}

func TestDoctorWarnsOfCodis(t *testing.T) {
	t.Parallel()
	const warning = "is behind Codis"
	s := startSharded(t, codis)
	doctor := []string{"doctor", "-nodes", "redis://" + s.addr() + "?dial_timeout=1m"}
	command.Check(t, command.ExitWarnings, warning, doctor...)
	command.Check(t, command.ExitOK, "verdict: fine", append(doctor, "-best-effort")...)

	cfg := config("tag")
	tagged := append(doctor, "-prefix", cfg.KeyPrefix, "-max-ttl", cfg.MaxTTL.String())
	command.Check(t, command.ExitProblems, warning, tagged...)
	check(t, s.provision(t, cfg))
	wantText(t, command.Check(t, command.ExitWarnings, warning, tagged...), "1 of 1 nodes may vote")
}

func TestDoctorDoesNotTakeOtherServersForCodis(t *testing.T) {
	t.Parallel()
	for _, blocked := range [][]string{{"CLIENT"}, {"CLIENT", "INFO REPLICATION"}} {
		s := startService(t, profile{info: fields(likeRedis), blocked: unknown(blocked...)})
		check(t, s.provision(t, redlock.Config{}))
		command.Check(t, command.ExitOK, "verdict: fine", "doctor", "-nodes", "redis://"+s.addr()+"?dial_timeout=1m")
	}
}

func TestLockerNoticesRestartBehindCodisWithOneShard(t *testing.T) {
	t.Parallel()
	s := startService(t, codis)
	l := newLocker(t, s.nodes(), s.provisioned(t, ""))
	_, err := l.TryAcquire(t.Context(), "before")
	check(t, err)
	s.replace(0, startServer(t))
	poll.Until(t, "a quarantine", func() bool {
		_, err := l.TryAcquire(t.Context(), "after")
		failure, ok := errors.AsType[*redlock.AttemptError](err)
		if !ok {
			t.Fatalf("got %v after the restart, want a failed attempt", err)
		}
		return len(failure.Votes) == 1 && failure.Votes[0].Quarantined > 0
	})
}
