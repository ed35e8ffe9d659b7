# Every target works on all modules of the workspace: `work` is go's pattern
# for them.

STATICCHECK = honnef.co/go/tools/cmd/staticcheck@v0.8.1

# More for go test: make test ARGS='-run Release -v'
ARGS =

# Which mutants are tried: make mutants MUTANTS='M03 M26'. Empty means all.
MUTANTS =

# Which benchmarks make bench runs, and how often.
BENCH = .
COUNT = 10

# The commit that make bench compares with; empty means main.
BASE =

# The number of seeds for make soak, and the first seed. Each runs both
# workloads; a million take about 45 minutes on two CPUs.
SEEDS = 1000000
START = 1

.PHONY: help test test-all images bench soak mutants tidy lint imports

help: ## Say what there is to make (this)
	@sed -n 's/^\([a-z-]*\):.*## /make \1	/p' Makefile

test: ## Run the quick tests, including those that kill Redis masters; obtains a server if needed
	@go run ./test/runner -- $(ARGS)

test-all: ## Run all tests: adds the slow ones, the race detector, the server matrix and the large models
	@go run ./test/runner -all -- $(ARGS)

images: ## Build images of Redis and Valkey for the tests on containers, on a Debian machine
	@bash test/cluster/image/build bookworm redis-server quorumlock-test/redis:7.0
	@bash test/cluster/image/build trixie redis-server quorumlock-test/redis:8.0
	@bash test/cluster/image/build sid valkey-server quorumlock-test/valkey:9

bench: ## Run the benchmarks on main, or on BASE=COMMIT, and on this tree, and have benchstat compare: make bench BASE=… BENCH=… COUNT=…
	@BASE='$(BASE)' sh .ci/bench $(COUNT) '$(BENCH)' $(ARGS)

soak: ## Run the simulator for long: make soak SEEDS=… START=…
	@sh .ci/soak $(SEEDS) $(START)

mutants: ## Break the library in known ways, and have tests notice
	go run ./test/mutants $(MUTANTS)

tidy: ## Tidy every module; a tidy tree stays as it is
	@sh .ci/tidy

lint: imports ## gofmt, go vet, staticcheck, import rules; links and snippets of the documentation
	@files=$$(gofmt -l .) && if [ -n "$$files" ]; then echo "gofmt would change:" $$files; exit 1; fi
	go vet work
	go run $(STATICCHECK) work
	go test -count=1 ./.ci

imports: ## Check which package may import which
	@sh .ci/imports
