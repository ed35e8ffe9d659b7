# The pattern `work` covers all modules of the workspace. Each test target prints its commands, which
# you can paste. test/tools/with provides their servers, and lists why tests were skipped.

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

# Most of a first run is spent compiling. These settings omit debug information and inlining, leave
# other projects' modules unoptimized, and give the compiler more memory. Tests that build a program
# inherit them, and so share the build cache. A pasted command works without them, but compiles again.
FAST = '-gcflags=all=-N -l -dwarf=false' -gcflags=std=-dwarf=false '-gcflags=work=-l -dwarf=false'
test test-rest test-race test-stored stress lint commands: export GOFLAGS := $(shell go env GOFLAGS) $(FAST)
test test-rest test-race test-stored stress lint commands: export GOGC ?= 400
test test-rest test-stored stress lint commands: export CGO_ENABLED ?= $(if $(filter -race,$(ARGS)),1,0)

# The slow tests need optimized code. Without the race detector, they and the programs that they
# build do without cgo, as the README's first command does, so that all share one compilation.
faults-% deep-%: export GOFLAGS := $(shell go env GOFLAGS) -gcflags=work=-dwarf=false
faults-% deep-%: export GOGC ?= 400
faults-% deep-%: export GORACE ?= atexit_sleep_ms=0
faults-computing faults-checkers deep-sizes deep-seeds deep-models: export CGO_ENABLED ?= 0
RACE = -race -exec='env CGO_ENABLED=0'

WITH = sh test/tools/with
EACH = MAKE='$(MAKE)' sh test/tools/each
FORMAT = $(if $(filter -v,$(ARGS)),standard-verbose,pkgname)

# -vet=off leaves vet to make lint. -count=1 disables the cache, because results depend on the
# servers. -skip keeps a bug in another lock library from failing this project's tests.
GOTEST = go run gotest.tools/gotestsum --format=$(FORMAT) --format-hide-empty-pkg --hide-summary=skipped -- \
	-vet=off -count=1 -timeout=30m -skip='$(PEERS)'
PEERS = ^TestEveryLockLocks$$/^(redsync|redislock|rueidislock)$$

# Most packages wait for servers, so test at least four at once.
PARALLEL = -p=$(shell n=$$(getconf _NPROCESSORS_ONLN); echo $$((n > 4 ? n : 4)))

# The packages of make test: the lock, the guards, the commands, and the tests on real deployments.
# They start in this order, so that no long one runs alone at the end.
MAIN = ./redlock ./test/cluster ./test/postgres ./cmd/redlock ./test/failover ./cmd/redlock-bench ./idempotency/redisstore \
	./httpguard ./redlock/jobs ./redlock/audit ./redlocktest ./fence ./fingerprint ./tracelog ./quorum ./clock \
	./idempotency ./idempotency/memstore ./idempotency/pgstore ./idempotency/storetest

# The packages that have only slow tests. Slow tests elsewhere check testing.Short.
SLOW = ./examples/databases ./examples/orders/timeouts $(addprefix ./examples/orders/internal/,drill measure page) \
	./internal/harness/redisproc ./test/postgres/browser ./test/linearizability

# With the race detector, these packages each need two cores to meet their timeouts.
ALONE = ./test/cluster ./test/failover ./test/servers/markers ./examples/orders/internal/drill

# The packages that take longest with the race detector. They start first.
LONG = ./redlock ./test/postgres ./cmd/redlock-bench ./cmd/redlock ./examples/orders/internal/page ./test/postgres/browser

# The simulator and the model checker. Only test-deep runs their long seed ranges and large models.
MODELS = ./test/sim ./redlock/internal/fencemodel

# The tests that only test-deep runs in full: Wine, the scenarios' repetition in containers, and that on five shards.
DEEP = ^TestExecOnWindows$$|^Test(Containers|Compose)$$|^TestNemesis$$/^(containers|compose)$$|^TestShardsLockThroughFaults$$/^5_shards

# The slow tests that skip with "slow: only computes". The race detector would make them up to ten times slower.
COMPUTING = $$(sh test/tools/computing names)

# The packages that talk to a server. Of the second list, the matrix runs only the quick tests.
MATRIX = ./redlock/... ./test/failover ./test/servers/markers ./fence ./httpguard ./idempotency/redisstore ./internal/harness/...
MATRIX_SHORT = ./cmd/redlock ./cmd/internal/admin ./test/sim

# except lists all packages but the given ones. -e keeps a broken one, so that go test reports it.
except = $$(go list -e -find work | grep -vxF "$$(go list -e -find $(1))")

.PHONY: help test test-rest test-race test-stored test-all test-faults test-deep test-matrix test-release stress
.PHONY: images bench soak mutants tidy lint imports commands
.NOTPARALLEL:

help: ## List the targets
	@sed -n 's/^\([a-z-]*\):.*## /make \1	/p' Makefile

test: ## Run the quick tests of the library and the commands, and kill Redis masters; obtains a server if needed
	$(WITH) server image -- $(GOTEST) -short $(PARALLEL) $(MAIN) $(ARGS)

test-rest: ## Run the quick tests of the other packages: internal ones, telemetry, examples, the simulator and imitated services
	$(WITH) server -- $(GOTEST) -short $(PARALLEL) $(call except,$(MAIN) $(SLOW)) $(ARGS)

# Without inlining, the race detector would be much slower.
test-race: ## Run the lock's quick tests with the race detector
	$(WITH) server -- $(GOTEST) -short -race -gcflags=work=-dwarf=false ./redlock/... ./quorum ./clock $(ARGS)

test-stored: ## Check that the stored data of every format still opens
	$(WITH) server -- $(GOTEST) ./test/released -run Stored $(ARGS)

test-all: ## Run test-faults, test-deep, test-matrix and test-release
	@$(EACH) test-faults test-deep test-matrix test-release

# The tests on real servers leave time for those that do not depend on the machine's speed.
test-faults: ## Run the quick and slow tests of all packages, most of them with the race detector
	@$(EACH) -idle 'faults-computing faults-models faults-checkers' faults-alone faults-containers faults-together

faults-alone:
	$(WITH) server -- $(GOTEST) $(RACE) -p=1 -skip='$(DEEP)' $(ALONE) $(ARGS)

# The scenarios with the faults that are particular to containers.
faults-containers:
	$(WITH) server image -- $(GOTEST) $(RACE) -run='^Test(Containers|Compose)$$/^two_masters_are_(killed|taken_off)' ./test/cluster $(ARGS)

faults-together:
	$(WITH) server -- $(GOTEST) $(RACE) $(PARALLEL) -skip='$(PEERS)|$(DEEP)|'"$(COMPUTING)" $(LONG) \
		$(call except,$(LONG) $(ALONE) $(MODELS) ./test/linearizability ./test/released) $(ARGS)

faults-computing:
	$(WITH) -- $(GOTEST) -timeout=60m -run="$(COMPUTING)" $$(sh test/tools/computing packages) $(ARGS)

faults-models:
	$(WITH) server -- $(GOTEST) -timeout=60m -short $(RACE) $(MODELS) $(ARGS)

faults-checkers:
	$(WITH) -- $(GOTEST) ./test/linearizability $(ARGS)

test-deep: ## Run long seed ranges, the large models, Wine and the scenarios on three images
	@$(EACH) -idle 'deep-seeds deep-models' deep-servers deep-rounds deep-sizes

deep-servers:
	$(WITH) server images -- $(GOTEST) $(RACE) -p=1 -run='$(DEEP)' ./test/cluster ./test/failover ./cmd/redlock $(ARGS)

deep-rounds:
	$(WITH) server -- $(GOTEST) $(RACE) -run='^TestFencingTokensIncreaseAcross(Partitions|NodeWipes)$$' ./redlock -fence.rounds=200 $(ARGS)

# These tests scale down under the race detector.
deep-sizes:
	$(WITH) server -- $(GOTEST) -run='^Test(DoAllBoundsConcurrency|AwaitedLeasesSurviveMinorityFailure)$$' ./redlock $(ARGS)

deep-seeds:
	$(WITH) server -- $(GOTEST) -timeout=60m ./test/sim $(ARGS)

deep-models:
	$(WITH) -- $(GOTEST) -timeout=60m ./redlock/internal/fencemodel -model.deep $(ARGS)

test-matrix: ## Run the tests that talk to a server on Redis 6.0, Redis 8.0 and Valkey
	@$(EACH) $(foreach server,redis-6.0 redis-8.0 valkey,test-on-$(server) test-short-on-$(server))

test-on-%:
	$(WITH) $* -- $(GOTEST) $(PARALLEL) -skip="$(COMPUTING)" $(MATRIX) $(ARGS)

test-short-on-%:
	$(WITH) $* -- $(GOTEST) -short $(PARALLEL) $(MATRIX_SHORT) $(ARGS)

test-release: ## Test compatibility with earlier releases
	$(WITH) server -- $(GOTEST) ./test/released $(ARGS)

# go list -export compiles before the machine is busy.
stress: ## Repeat the quick tests that were added or edited, beside busy loops: make stress BASE=…
	edited=$$(go run ./test/tools/edited '$(or $(BASE),main)') && \
	if packages=$$(echo "$$edited" | grep '^\.' | grep -vxF $(addprefix -e ,$(SLOW))); then \
		go list -test -export $$packages >/dev/null; \
		$(WITH) server image load -- $(GOTEST) -short $(PARALLEL) -count=10 -timeout=80m $$packages "$$(echo "$$edited" | tail -n 1)" $(ARGS); \
	else echo "no quick test was added or edited"; fi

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
	go run -gcflags=all=-dwarf=false $(STATICCHECK) work
	go test -count=1 ./.ci

imports: ## Check the import rules
	@sh .ci/imports

commands: ## Check the commands in the documentation
	@sh .ci/commands
