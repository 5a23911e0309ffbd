# `make` lists the main targets, and `make help-all` the others. Each suite has its recipe beside its tests, in a file that
# the end of this one includes. Output goes to ./bin, which git ignores.

GO  ?= go
BIN := $(CURDIR)/bin

# The version is the commit's tag, or else a number with the commit, such as v0.7.0+1a2b3c4d.
GIT     := $(if $(wildcard .git),$(shell git describe --tags --always --dirty 2>/dev/null))
VERSION ?= $(shell sh internal/process/version/version.sh)

# Programs, tests, the programs that tests build, and the linter compile with the same flags, so they share the build
# cache. grpcnotrace removes grpc's use of golang.org/x/net/trace, whose pages the programs never serve.
# Only the race detector needs cgo. Programs and tests are linked without debug information, so none is compiled.
BUILD_FLAGS := -trimpath -tags=grpcnotrace -gcflags=all=-dwarf=false
export GOFLAGS := $(filter-out $(BUILD_FLAGS),$(shell $(GO) env GOFLAGS)) $(BUILD_FLAGS)
export CGO_ENABLED = 0
export GOWORK = off
export GO
BUILD_PROGRAMS = $(GO) build -buildvcs=$(if $(GIT),auto,false) -ldflags '-s -w -X main.version=$(VERSION)'

# OLD is the release that make upgrade starts from: the latest tag, or RELEASED if there is
# no tag. docs/ops/upgrade.md gives the commit of each release, so the numbers need no tags.
RELEASED := v0.6.0
OLD      ?= $(or $(shell git describe --tags --abbrev=0 2>/dev/null),$(RELEASED))
OLD_BIN  := $(BIN)/old
# make test-upgrade-older uses the last release of format 2, and the last one whose programs are too old to work with the current ones.
BEFORE_PACKS := v0.2.0
TOO_OLD      := v0.5.0

# The core: the log, consensus, the state, the path of a produce, the proxy's calls and routing, the settings, a short
# simulation, and the smoke tests of whole programs. The longest packages come first, so that none runs alone at the end.
CORE := ./internal/replica/sim ./internal/proxy/calls/... ./pkg/commitlog ./internal/replica/consensus/... \
	./internal/replica/state/... ./internal/replica/leader/admit ./internal/replica/leader/batcher \
	./internal/proxy/routing/... ./config ./internal/testutil/deptest ./test/e2e
ALL  := ./internal/replica ./cmd/logd ./cmd/internal/readers ./test/kafka ./internal/replica/sim ./pkg/devcluster ./...

# PKG selects other packages, and TEST_FLAGS are for go test. TEST_TIMEOUT limits the tests of one package.
TEST_TIMEOUT ?= 30m

.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
.PHONY: help help-all build demo test test-all release-check clean

## build: build the programs bin/logd and bin/logproxy
build:
	$(BUILD_PROGRAMS) -o $(BIN)/ ./cmd/...

## demo: run real processes, kill the leader twice and count every record (DEMO_FLAGS)
demo: build
	$(GO) run -buildvcs=false ./test/demo -bin $(BIN) $(DEMO_FLAGS)

## test: test the core, and skip unchanged packages (PKG, TEST_FLAGS)
test:
	@test/run/changed.sh '$(or $(PKG),$(CORE))' -timeout $(TEST_TIMEOUT) $(TEST_FLAGS)

## test-all: test all packages, with their sweeps and simulations; it also needs only Go (PKG, TEST_FLAGS)
test-all:
	@LOGD_SUITE=heavy test/run/changed.sh '$(or $(PKG),$(ALL))' -timeout $(TEST_TIMEOUT) $(TEST_FLAGS)

## test-<suite>: run a further suite, such as test-e2e, test-kafka or test-sim (TEST_FLAGS)
## bench-<name>: run a benchmark, such as bench-proxy or bench-matrix (BENCH_FLAGS)

## release-check: run the slow checks that a release must pass besides .ci/run (STAGES)
release-check:
	.ci/run --release $(STAGES)

### clean: remove bin
clean:
	rm -rf $(BIN)

# These print the comments that begin with ## and ###.
help:
	@sed -n 's/^## //p' $(MAKEFILE_LIST) | $(COLUMNS_OF_HELP)
	@echo "make help-all lists the suites, the benchmarks and the other targets."

help-all:
	@sed -n 's/^### //p' $(MAKEFILE_LIST) | LC_ALL=C sort -t : -k 1,1 | $(COLUMNS_OF_HELP)

COLUMNS_OF_HELP = awk '{ name = $$1; sub(/:$$/, "", name); sub(/^[^ ]* /, ""); printf "  %-24s %s\n", name, $$0 }'

# A file may use the variables of those above it.
include tools/tools.mk
include test/run/run.mk
include test/e2e/suites.mk
include test/crash/suites.mk
include test/soak/suites.mk
include internal/replica/suites.mk
include cmd/internal/deletions/suites.mk
include test/kafka/interop/suites.mk
include test/handlers/suites.mk
include test/identity/suites.mk
include test/deploy/suites.mk
include test/kubernetes/suites.mk
include test/promises/promises.mk
include test/bench/bench.mk
include tools/lint/lint.mk
include tools/gen/gen.mk
include deploy/packages.mk
include tools/supply/supply.mk
include tools/site/site.mk
