package released

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/test/released/past"
)

var recordJSON = flag.String("bench.record", "", "add the JSON fields of this redlock-bench executable to the released ones")

const benchDir = "../../cmd/redlock-bench"

// Flags are parsed in order, so an unknown flag is reported before a final -h.
func TestBenchTakesReleasedFlags(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	program := build(t, benchDir)
	for _, line := range readLines(t, "bench/flags.txt") {
		args := strings.Fields(line)
		if strings.HasPrefix(args[len(args)-1], "-") || len(args) > 2 {
			args = append(args, "-h")
		}
		if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
			t.Errorf("redlock-bench %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

func TestBenchKeepsExitStatuses(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.RequireStrict(t)
	r := newExecutable(build(t, benchDir))
	t.Run("run and compare", func(t *testing.T) {
		for _, line := range []string{"run -n 20 -c 2 -ttl 30s", "compare -quick -modes uncontended -with quorumlock -c 1 -d 2s"} {
			r.check(t, 0, line)
			r.check(t, 1, line+" -nodes", absentNode(t))
			r.check(t, 2, line+" -unknown")
			checkInterrupt(t, func(addr string) process { return r.start(t, line+" -nodes", "redis://"+addr) })
		}
	})
	t.Run("drill", func(t *testing.T) {
		const line = "drill -nodes spawn:3 -durable -c 2 -fault kill:1@100ms"
		r.check(t, 0, line+" -d 3s")
		r.check(t, 2, line+" -unknown")
		p := r.start(t, line+" -d 1m")
		p.awaitOutput(t, "PING is not answered")
		p.checkExit(t, os.Interrupt, 130)
		t.Setenv("REDIS_SERVER", filepath.Join(t.TempDir(), "missing"))
		r.check(t, 1, line)
	})
	t.Run("admin", func(t *testing.T) { testAdminStatuses(t, r) })
	t.Run("prefix", func(t *testing.T) { testAdminPrefix(t, r) })
	t.Run("interrupts", func(t *testing.T) { testAdminInterrupts(t, r) })
}

// jsonCommands maps a fixture name to the command whose JSON fields it lists.
var jsonCommands = map[string]string{
	"run":     "run -d 200ms -c 4 -fenced -allow-unidentified -json -",
	"rate":    "run -n 20 -c 2 -rate 100 -rtt 1ms -busy 1 -json -",
	"locks":   "locks -json - -nodes ",
	"doctor":  "doctor -durable -json - -nodes ",
	"drill":   "drill -durable -fenced -fault kill:1@500ms,heal@1500ms -d 2s -c 4 -json -",
	"init":    "init -prefix p: -json - -nodes ",
	"flush":   "drill -strict -durable -nodes spawn:3 -fault flush:1@100ms -d 2s -c 4 -json -",
	"waiting": "compare -quick -modes waiting,wakeup -with quorumlock-fair -d 300ms -json -",
	"compare": "compare -quick -modes limit,uncontended,contended,fault -with quorumlock,redsync -c 2 -d 200ms -allow-unidentified -json -",

	"best-effort": "run -n 20 -c 2 -best-effort -json -",
}

// optionalField matches fields that are not recorded because a run may omit them:
// the commit, ratios whose divisor can be zero, and fields that depend on timing.
var optionalField = regexp.MustCompile(`^\.software\.commit |\.vs_redsync\.(faulty_|after_|cores |max_overtaken )|` +
	`\.failed_latency\.|\.hung |\.p99_shared_us |\.pool_size `)

// unreliableField matches recorded fields that a run may omit all the same. With its slower
// pool, redsync may complete no acquire during a short fault.
var unreliableField = regexp.MustCompile(`^\.other_pool_measurements.*\.faulty.*acquire`)

func TestBenchWritesReleasedFields(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	redisproc.Require(t)
	program := *recordJSON
	if program == "" {
		program = build(t, benchDir)
	}
	for name, command := range jsonCommands {
		t.Run(name, func(t *testing.T) {
			args := strings.Fields(command)
			switch name {
			case "flush":
				redisproc.RequireStrict(t)
			case "init":
				redisproc.RequireStrict(t)
				fallthrough
			case "doctor":
				args = append(args, strings.Join(startNodes(t, 3), ","))
			case "locks":
				args = append(args, strings.Join(restoreNodes(t, past.NewestFormat()), ","))
			}
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			checkFields(t, exec.CommandContext(ctx, program, args...), "bench", name, *recordJSON != "")
		})
	}
}

// checkFields runs cmd and checks that its output has the JSON fields listed in
// testdata/program/fields/name.json.txt. If record is set, it adds them to that list instead.
func checkFields(t *testing.T, cmd *exec.Cmd, program, name string, record bool) {
	t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	// Ignore the exit status: only the JSON fields matter here.
	var all any
	if decodeErr := json.Unmarshal(out, &all); decodeErr != nil {
		t.Fatalf("decoding the output of %q: %v (command error: %v)\n%s%s", cmd.Args[1:], decodeErr, err, out, stderr.Bytes())
	}
	fields := map[string]bool{}
	collectFields(fields, "", all)
	file := filepath.Join(program, "fields", name+".json.txt")
	if record {
		maps.DeleteFunc(fields, func(field string, _ bool) bool { return optionalField.MatchString(field) })
		addLines(t, filepath.Join("testdata", file), slices.Collect(maps.Keys(fields)))
		return
	}
	for _, field := range readLines(t, file) {
		if !fields[field] && !unreliableField.MatchString(field) {
			t.Errorf("%s %q: missing field %s", program, cmd.Args[1:], field)
		}
	}
}

// collectFields adds the path and type of each non-null leaf of v to fields.
// All elements of an array share one path. Fields that appear only after a
// failed operation are omitted, because they vary between runs.
func collectFields(fields map[string]bool, path string, v any) {
	switch v := v.(type) {
	case map[string]any:
		for name, value := range v {
			if at := path + "." + name; !strings.Contains(at, ".first_error") && at != ".timeline[].failed" {
				collectFields(fields, at, value)
			}
		}
	case []any:
		for _, value := range v {
			collectFields(fields, path+"[]", value)
		}
	case nil:
	default:
		fields[fmt.Sprintf("%s %T", path, v)] = true
	}
}
