package run

import (
	"errors"
	"flag"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/internal/cli"
)

func TestParseRunAcceptsValidFlags(t *testing.T) {
	defaults := settings{
		nodes: cli.NodeSet{Kind: cli.KindEmbedded, Count: 5}, workers: 64, length: 5 * time.Second,
		ttl: 10 * time.Second, keys: 4, hold: time.Millisecond, seed: 1, lockers: 1,
	}
	for _, test := range []struct {
		args string
		want func(*settings)
	}{
		{"", func(*settings) {}},
		{"-c 7", func(s *settings) { s.workers = 7 }},
		{"--c=7", func(s *settings) { s.workers = 7 }},
		{"-d 200ms", func(s *settings) { s.length = 200 * time.Millisecond }},
		{"-n 100", func(s *settings) { s.cycles = 100 }},
		{"-ttl 500ms", func(s *settings) { s.ttl = 500 * time.Millisecond }},
		{"-keys 1", func(s *settings) { s.keys = 1 }},
		{"-fenced", func(s *settings) { s.fenced = true }},
		{"-durable", func(s *settings) { s.durable = true }},
		{"-hold 0", func(s *settings) { s.hold = 0 }},
		{"-hold 5s", func(s *settings) { s.hold = 5 * time.Second }},
		{"-seed 0", func(s *settings) { s.seed = 0 }},
		{"-json -", func(s *settings) { s.json = "-" }},
		{"-history x", func(s *settings) { s.history = "x" }},
		{"-nodes spawn:3", func(s *settings) { s.nodes = cli.NodeSet{Kind: cli.KindSpawn, Count: 3} }},
		{"-nodes compose", func(s *settings) { s.nodes = cli.NodeSet{Kind: cli.KindCompose, Count: 5} }},
		{"-nodes compose:mine", func(s *settings) { s.nodes = cli.NodeSet{Kind: cli.KindCompose, Count: 5, Project: "mine"} }},
		{"-nodes redis://h -nodes compose", func(s *settings) { s.nodes = cli.NodeSet{Kind: cli.KindCompose, Count: 5} }},
		{"-nodes compose -nodes h:1", func(s *settings) {
			s.nodes = cli.NodeSet{Kind: cli.KindRemote, Count: 1, URLs: []string{"redis://h:1"}}
		}},
		{"-c 1 -keys 2 -seed 3", func(s *settings) { s.workers, s.keys, s.seed = 1, 2, 3 }},
	} {
		want := defaults
		test.want(&want)
		got, err := parseRun(strings.Fields(test.args))
		if err != nil {
			t.Errorf("%q: %v", test.args, err)
			continue
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, want %+v", test.args, got, want)
		}
	}
}

func TestParseRunExplainsInvalidFlags(t *testing.T) {
	for args, want := range map[string]string{
		"-c 0":                                `"0" for flag -c: want a whole number from 1 to 4096`,
		"-c many":                             `"many" for flag -c: want a whole number from 1 to 4096`,
		"-c 5000":                             `"5000" for flag -c: want a whole number from 1 to 4096`,
		"-d 5":                                `"5" for flag -d: want a duration from 1ms to 24h0m0s, such as 5s`,
		"-d -1s":                              `"-1s" for flag -d: want a duration`,
		"-n 0":                                `"0" for flag -n: want a whole number from 1 to`,
		"-d 1s -n 5":                          `flags -d and -n are mutually exclusive`,
		"-ttl 1ms":                            `"1ms" for flag -ttl: want a duration from 20ms to 1h0m0s`,
		"-keys 0":                             `"0" for flag -keys: want a whole number from 1 to`,
		"-hold -1ms":                          `"-1ms" for flag -hold: want a duration from 0s`,
		"-hold 6s":                            `6s for flag -hold: want at most half of -ttl 10s (5s)`,
		"-ttl 1s -hold 501ms":                 `501ms for flag -hold: want at most half of -ttl 1s (500ms)`,
		"-seed -1":                            `"-1" for flag -seed: want a whole number from 0`,
		"-json":                               `flag needs an argument: -json`,
		"-frobnicate":                         `flag provided but not defined: -frobnicate`,
		"-nodes embedded:0":                   `flag -nodes: "embedded:0": want embedded:N with N from 1 to 15`,
		"-nodes embedded:":                    `flag -nodes: "embedded:": want embedded:N with N from 1 to 15`,
		"-nodes spawn:16":                     `flag -nodes: "spawn:16": want spawn:N with N from 1 to 15`,
		"-nodes spawn:x":                      `flag -nodes: "spawn:x": want spawn:N with N from 1 to 15`,
		"-nodes compose:":                     `flag -nodes: want compose or compose:PROJECT`,
		"-nodes compose:mine,h:1":             `flag -nodes: compose:PROJECT cannot be combined with addresses`,
		"-nodes localhost":                    `flag -nodes: want embedded:N, spawn:N, or URLs`,
		"-nodes http://h":                     `flag -nodes: want embedded:N, spawn:N, or URLs`,
		"-nodes redis://h/x":                  `flag -nodes: URL 1 of 1 is invalid: want redis://user:password@host:port/db`,
		"-nodes redis://a:1,,redis://b:2":     `flag -nodes: empty entry after URL 1`,
		"-nodes redis://a,h":                  `URL 2 of 2 is invalid`,
		"-rtt 3":                              "want a duration",
		"-rtt 1ms,,2ms":                       "want a duration",
		"-rtt -1ms":                           "want a duration",
		"-rtt 1ms -nodes redis://127.0.0.1:1": "cannot add delay to remote servers",
		"-rate 0":                             "want a whole number from 1",
		"-busy x":                             "want a whole number from 1",
		"-c 3 more":                           `unexpected argument: flags must start with -`,
	} {
		_, err := parseRun(strings.Fields(args))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want …%s…", args, err, want)
		}
	}
}

func TestHelpIsNotAnError(t *testing.T) {
	for _, args := range [][]string{{"-h"}, {"-help"}, {"--help"}, {"-c", "3", "-h"}} {
		if _, err := parseRun(args); !errors.Is(err, flag.ErrHelp) {
			t.Errorf("%q: %v", args, err)
		}
	}
}

// Errors must omit any part of a malformed URL that could be a password.
func TestParseRunErrorsOmitPasswords(t *testing.T) {
	for _, value := range []string{
		"redis://user:hunter2@h:port",
		"redis://user:hunter2@h/db",
		"redis://user:hunter2@h?hunter2=1",
		"redis://user:hunter2",
		"redis://user:%hunter2@h",
		"redis://user:hunter2@h,hunter2",
		"redis://h:1/hunter2@h",
		"user:hunter2@h",
		"hunter2",
		"compose:hunter2@h",
		"http://user:hunter2@h",
		"unix://user:hunter2@",
		"redis://user:12#hunter2@h",
		"redis://hunter2:12#",
		"redis://user:hunter2@/0",
		"redis://user:hunter2@:6379",
		"redis:///0?client_name=hunter2",
		"redis://h,redis://:12,redis://hunter2",
		"redis:user:hunter2@h",
		"unix://user:12/hunter2@/run/r.s",
		"unix://hunter2/r.s",
		"unix:///run/r.s#hunter2",
		" redis://user:hunter2@h:port",
	} {
		for _, args := range [][]string{{"-nodes", value}, {"-nodes=" + value}, {"-c", "1", value}} {
			_, err := parseRun(args)
			if err == nil || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%q: %v", args, err)
			}
		}
	}
}
