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

WITH = sh test/tools/with
FORMAT = $(if $(filter -v,$(ARGS)),standard-verbose,pkgname)

# -vet=off leaves vet to make lint. -count=1 disables the cache, because results depend on the
# servers. -skip keeps a bug in another lock library from failing this project's tests.
GOTEST = go run gotest.tools/gotestsum --format=$(FORMAT) --format-hide-empty-pkg --hide-summary=skipped -- \
	-vet=off -count=1 -timeout=30m -skip='^TestEveryLockLocks$$/^(redsync|redislock|rueidislock)$$'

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

# The packages that talk to a server. Of the second list, the matrix runs only the quick tests.
MATRIX = ./redlock/... ./test/failover ./test/servers/markers ./fence ./httpguard ./idempotency/redisstore ./internal/harness/...
MATRIX_SHORT = ./cmd/redlock ./cmd/internal/admin ./test/sim

# except lists all packages but the given ones. -e keeps a broken one, so that go test reports it.
except = $$(go list -e -find work | grep -vxF "$$(go list -e -find $(1))")

.PHONY: help test test-rest test-race test-stored test-all test-faults test-matrix test-release stress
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

test-all: test-faults test-matrix test-release ## Run test-faults, test-matrix and test-release

# With the race detector, test/cluster and test/failover each need two cores to meet their timeouts,
# and redlock can take over 30 minutes. The packages of the third command only compute, or scale some
# tests down under the race detector.
test-faults: ## Run all tests, including the slow ones, with the race detector and three images; search the large models
	$(WITH) server images -- $(GOTEST) -race -timeout=60m \
		$(call except,./test/cluster ./test/failover ./test/released ./test/linearizability ./redlock/internal/fencemodel) $(ARGS)
	$(WITH) server images -- $(GOTEST) -race -p=1 ./test/cluster ./test/failover $(ARGS)
	$(WITH) server -- $(GOTEST) ./redlock ./test/sim ./test/linearizability ./fingerprint $(ARGS)
	$(WITH) -- $(GOTEST) ./redlock/internal/fencemodel -model.deep $(ARGS)

test-matrix: test-on-redis-6.0 test-on-redis-8.0 test-on-valkey ## Run the tests that talk to a server on Redis 6.0, Redis 8.0 and Valkey

test-on-%:
	$(WITH) $* -- $(GOTEST) $(PARALLEL) $(MATRIX) $(ARGS)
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
