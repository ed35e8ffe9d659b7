# Every target covers all modules of the workspace, through the pattern `work`.

STATICCHECK = honnef.co/go/tools/cmd/staticcheck@v0.8.2

# Extra flags for go test: make test ARGS='-run Release -v'
ARGS =

# The mutants to run: make mutants MUTANTS='M03 M26'. Empty means all.
MUTANTS =

# The benchmark pattern and number of runs for make bench.
BENCH = .
COUNT = 10

# The commit that a change started from. If it is empty, make bench and make stress
# use main, and make mutants runs all mutants.
BASE =

# The number of seeds for make soak, and the first seed. Each seed runs every
# workload, at about 4ms each on one CPU, or 15ms for that of TestSwarmProgress.
# SWARM=Fair runs only TestSwarmFair.
SEEDS = 1000000
START = 1
SWARM =

.PHONY: help test test-all stress images bench soak mutants tidy lint imports

help: ## List the targets
	@sed -n 's/^\([a-z-]*\):.*## /make \1	/p' Makefile

test: ## Run the quick tests, including those that kill Redis masters; obtains a server if needed
	@go run ./test/runner -- $(ARGS)

test-all: ## Run all tests: adds the slow ones, the race detector, the server matrix, drills, the browser, the large models and compatibility
	@go run ./test/runner -all -- $(ARGS)

stress: ## Repeat the quick tests that were added or edited, beside busy loops: make stress BASE=…
	@go run ./test/runner -stage stress -base='$(or $(BASE),main)' -- $(ARGS)

images: ## Build Redis and Valkey images for the container tests; requires Debian
	@bash test/cluster/image/build bookworm redis-server quorumlock-test/redis:7.0
	@bash test/cluster/image/build trixie redis-server quorumlock-test/redis:8.0
	@bash test/cluster/image/build sid valkey-server quorumlock-test/valkey:9

bench: ## Compare benchmarks of this tree with main or another commit: make bench BASE=… BENCH=… COUNT=…
	@BASE='$(BASE)' sh .ci/bench $(COUNT) '$(BENCH)' $(ARGS)

soak: ## Run many simulator schedules: make soak SEEDS=… START=… SWARM=…
	@sh .ci/soak $(SEEDS) $(START) $(SWARM)

mutants: ## Check that the tests detect known bugs: all, or with BASE=… those that a change concerns
	go run ./test/mutants -base='$(BASE)' $(MUTANTS)

tidy: ## Tidy every module
	@sh .ci/tidy

lint: imports ## Run gofmt, vet and staticcheck; check imports, seeding, the documentation and the latest release's programs
	@files=$$(gofmt -l .) && if [ -n "$$files" ]; then echo "gofmt would change:" $$files; exit 1; fi
	@sh .ci/seeds
	go vet work
	go run $(STATICCHECK) work
	go test -count=1 ./.ci

imports: ## Check the import rules
	@sh .ci/imports
