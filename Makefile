# `make` alone lists the targets. Everything made goes to ./bin, which git
# ignores; the tools are pinned in tools/*/go.mod and built from source.

GO      ?= go
# A release says its tag; a checkout says where it is; a tarball says dev.
GIT     := $(if $(wildcard .git),$(shell git describe --tags --always --dirty 2>/dev/null))
VERSION ?= $(or $(GIT),dev)
REVISION = $(or $(if $(GIT),$(shell git rev-parse HEAD)),unknown)
PKG     ?= ./...

# One way of compiling for all targets, so that each finds what the ones before have compiled.
# Only the race detector needs cgo.
export CGO_ENABLED = 0

BIN   := $(CURDIR)/bin
TOOLS := $(BIN)/tools
LINT  := $(TOOLS)/golangci-lint
BUF   := PATH="$(TOOLS):$$PATH" buf

# Time limit of one package's tests, and packages tested at once (TEST_P). Most tests wait
# more than they compute, so more packages run than there are cores; fewer with the race detector.
TEST_TIMEOUT ?= 30m
TEST_FLAGS   ?=
FUZZTIME     ?= 30s
# Virtual hours of make sim, or real seconds, or one seed.
SIM_SEED     ?=
SIM_FROM     ?=
SIM_FOR      ?=
SIM_HOURS    ?= $(if $(SIM_SEED)$(SIM_FOR),,5)
BENCH        ?= .
BENCH_FLAGS  ?=
DEV_FLAGS    ?=
IMAGE        ?= logd:dev
CLIENT_IMAGE ?= logd-client:dev
IMAGE_FLAGS  ?=
DEMO_FLAGS   ?=
SOAK         ?= 10m
SOAK_FLAGS   ?=
CRASH_FLAGS  ?=
# The last release, from which make upgrade comes: a tag, or the commit that counts as the
# first one.
RELEASED := 6b97757
OLD      ?= $(or $(shell git describe --tags --abbrev=0 2>/dev/null),$(RELEASED))

.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
.PHONY: help build images deb dev demo soak check test test-race test-long test-system test-browser test-deploy upgrade sim crash fuzz bench old bench-commit bench-topics bench-mirror mirror-kills bench-proxy bench-cluster bench-log bench-go lint modules promises release-baseline fmt gen gen-check sbom licenses reproducible supply-check ci clean

help: ## list the targets
	@awk 'BEGIN { FS = ":.*## " } /^[a-z-]+:.*## / { printf "  %-16s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

## --- what ships ---

# grpcnotrace leaves out grpc's use of golang.org/x/net/trace, which nothing shows.
build: ## build bin/logd and bin/logproxy, static
	$(GO) build -tags grpcnotrace -trimpath -buildvcs=$(if $(GIT),auto,false) -ldflags '-s -w -X main.version=$(VERSION)' -o $(BIN)/ ./cmd/...

images: build ## the docker images logd:dev, both programs on nothing, and logd-client:dev (IMAGE, CLIENT_IMAGE)
	$(GO) build -trimpath -buildvcs=false -ldflags '-s -w' -o $(BIN)/image/client ./examples/client
	docker build $(IMAGE_FLAGS) --build-arg VERSION=$(VERSION) --build-arg REVISION=$(REVISION) --target logd -t $(IMAGE) -f deploy/docker/Dockerfile .
	docker build $(IMAGE_FLAGS) --target client -t $(CLIENT_IMAGE) -f deploy/docker/Dockerfile .

# A tag v1.2.3 is version 1.2.3; what has none comes before every one that has. The same
# commit makes the same packages, to the bit.
DEB_ARCH    ?= $(shell $(GO) env GOARCH)
DEB_VERSION ?= $(subst -,+,$(or $(patsubst v%,%,$(filter v%,$(VERSION))),0~$(DEB_DATE).$(VERSION)))
DEB_EPOCH   := $(or $(if $(GIT),$(shell git log -1 --format=%ct)),1)
DEB_DATE     = $(shell date -u -d @$(DEB_EPOCH) +%Y%m%d%H%M%S)
deb: build $(TOOLS)/deb.stamp ## Debian packages bin/deb/logd_*.deb and logproxy_*.deb (DEB_VERSION)
	@rm -rf $(BIN)/deb && mkdir -p $(BIN)/deb
	@gzip -9nc CHANGELOG.md >$(BIN)/deb/CHANGELOG.md.gz
	@set -eu; for package in logd logproxy; do \
		gzip -9nc deploy/deb/$$package.8 >$(BIN)/deb/$$package.8.gz; \
		printf '%s (%s) unstable; urgency=medium\n\n  * What changed is in CHANGELOG.md.gz.\n\n -- The logd authors <maintainers@logd.invalid>  %s\n' \
			$$package '$(DEB_VERSION)' "$$(LC_ALL=C date -u -R -d @$(DEB_EPOCH))" | gzip -9n >$(BIN)/deb/$$package.changelog.gz; \
		DEB_ARCH=$(DEB_ARCH) DEB_VERSION='$(DEB_VERSION)' SOURCE_DATE_EPOCH=$(DEB_EPOCH) \
			$(TOOLS)/nfpm package -f deploy/deb/$$package.yaml -p deb -t $(BIN)/deb/; \
	done

dev: build ## three nodes and a proxy in one process (DEV_FLAGS)
	$(BIN)/logd dev $(DEV_FLAGS)

demo: build ## real processes, the leader killed twice, every record counted (DEMO_FLAGS)
	$(GO) run -buildvcs=false ./test/demo -bin $(BIN) $(DEMO_FLAGS)

soak: build ## real processes under load, hostile clients, kills and drains, for SOAK=10m (SOAK_FLAGS)
	$(GO) run -buildvcs=false ./test/soak -bin $(BIN) -for $(SOAK) $(SOAK_FLAGS)

## --- tests ---

# The longest packages come first, so that none runs alone at the end.
TESTED = $(if $(filter ./...,$(PKG)),./test/e2e ./pkg/replica ./pkg/proxy/produce ./pkg/commitlog ./pkg/devcluster) $(PKG)

# The packages whose tests start clusters, and take longest.
SLOW = /test/|/pkg/replica$$|/pkg/devcluster|/pkg/agent$$|/cmd/logd$$
check: ## build, vet, and the tests of all packages that are quick, in under two minutes
	$(GO) build ./...
	$(GO) vet ./...
	$(GO) test -short -vet off $$($(GO) list ./... | grep -Ev '$(SLOW)')

# Vet is lint's.
# -count 1: the cache of go test does not see changes to the programs that tests build and start.
test: ## the tests that need only Go, but the slowest, in a few minutes (PKG, TEST_FLAGS)
	$(GO) test -short -vet off -count 1 -timeout $(TEST_TIMEOUT) -p $(or $(TEST_P),4) $(TEST_FLAGS) $(TESTED)

test-race: ## all tests that need only Go and gcc, the slowest too, with the race detector (PKG, TEST_FLAGS)
	CGO_ENABLED=1 $(GO) test -race -count 1 -timeout $(TEST_TIMEOUT) -p $(or $(TEST_P),3) $(TEST_FLAGS) $(TESTED)

# -v, so that a test that was skipped says so. ZooKeeper's jars are looked for where Debian
# has them, or in LOGD_TEST_ZOOKEEPER, with which they have to be there, and java.
test-system: $(TOOLS)/test.stamp $(TOOLS)/deb.stamp ## the tests that need root, iproute2, curl, docker, chromium, prometheus or other clients (build tag system)
	LOGD_TEST_TOOLS=$(TOOLS) $(GO) test -v -tags system -run '^TestSystem' -count 1 -timeout 22m -p 1 $(TEST_FLAGS) ./test/...
	@$(MAKE) --no-print-directory test-browser

# A module of its own, since what it needs (Kubernetes, Helm) is large.
test-deploy: ## the files in deploy for Kubernetes, Helm, Nomad and Grafana, against their libraries and our programs
	cd test/deploy && GOWORK=off $(GO) test -vet all -count 1 -timeout 6m -p 2 $(TEST_FLAGS) ./...

test-browser: ## the admin pages in Debian's chromium (TEST_FLAGS=-update makes the pictures in docs/images)
	cd test/browser && GOWORK=off $(GO) test -v -run '^TestSystem' -count 1 -timeout 6m $(TEST_FLAGS) ./...

test-long: ## the tests that take a minute each, without the race detector
	$(GO) test -v -run '^TestLong' -count 1 -timeout 12m $(TEST_FLAGS) ./test/e2e

# The programs of OLD, in bin/old.
old:
	@git cat-file -e '$(OLD)^{commit}' 2>/dev/null || { echo "there is no $(OLD) here: make upgrade OLD=<commit>, in a clone with its history" >&2; exit 1; }
	@set -eu; tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	git archive $(OLD) | tar -x -C "$$tmp"; \
	cd "$$tmp" && $(GO) build -tags grpcnotrace -trimpath -buildvcs=false -ldflags '-X main.version=$(OLD)' -o $(BIN)/old/ ./cmd/...

upgrade: old ## roll a loaded cluster from the programs of OLD (a tag or commit; the last release) to these, and back
	LOGD_OLD_BIN=$(BIN)/old $(GO) test -v -run '^TestUpgrade' -count 1 $(TEST_FLAGS) ./test/e2e

sim: ## replication in virtual time, every step checked (SIM_HOURS=50, SIM_FOR=seconds, SIM_FROM=, SIM_SEED=)
	$(GO) test -c -o $(BIN)/sim.test ./pkg/replica
	@cd pkg/replica && SIM_HOURS=$(SIM_HOURS) SIM_FOR=$(SIM_FOR) SIM_FROM=$(SIM_FROM) SIM_SEED=$(SIM_SEED) $(BIN)/sim.test -test.run '^TestSim$$' -test.timeout 0

crash: ## every state a crash can leave, two million of them, against a model (CRASH_FLAGS="-seed 1")
	$(GO) run -buildvcs=false ./test/crash $(CRASH_FLAGS)

mirror-kills: ## kill a mirror a thousand times, and the leaders of both clusters, and compare the copy
	LOGD_TEST_MIRROR_KILLS=1000 $(GO) test -v -tags system -run '^TestSystemMirrorSurvivesKills' -count 1 -timeout 40m ./test/e2e

fuzz: ## run every fuzz target for FUZZTIME
	@set -eu; for pkg in $$($(GO) list $(PKG)); do \
		for target in $$($(GO) test -list '^Fuzz' $$pkg | grep '^Fuzz' || true); do \
			echo "==> $$pkg $$target"; \
			$(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) $$pkg; \
		done; \
	done

bench: build ## measure a cluster of real processes, with a line a GOAL (BENCH_FLAGS)
	$(GO) run -buildvcs=false ./test/bench -bin $(BIN) $(BENCH_FLAGS)

bench-proxy: build ## measure logproxy beside nginx, haproxy and no proxy (BENCH_FLAGS="-time 1s -rounds 3 -only unary")
	-@test/benchproxy/peers.sh $(BIN)/peers
	$(GO) run -buildvcs=false ./test/benchproxy -bin $(BIN) -peers $(BIN)/peers $(BENCH_FLAGS)

# The peers are built like ours: static, from modules, at pinned versions.
bench-cluster: build ## measure logd beside NATS JetStream and etcd (BENCH_FLAGS as of bench-proxy)
	cd test/benchcluster && GOWORK=off $(GO) build -trimpath -buildvcs=false -ldflags '-s -w' -o $(BIN)/peers/etcd go.etcd.io/etcd/server/v3
	cd test/benchcluster && GOWORK=off $(GO) build -trimpath -buildvcs=false -ldflags '-s -w' -o $(BIN)/peers/nats-server github.com/nats-io/nats-server/v2
	cd test/benchcluster && GOWORK=off $(GO) run -buildvcs=false . -bin $(BIN) -peers $(BIN)/peers $(BENCH_FLAGS)

bench-commit: ## measure durable commits beside those of OLD, on disks of different speed (BENCH_FLAGS)
	@set -eu; tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	git archive $(OLD) | tar -x -C "$$tmp"; \
	test/benchcommit/build.sh "$$tmp" $(BIN)/slow-old
	test/benchcommit/build.sh . $(BIN)/slow
	$(GO) run -buildvcs=false ./test/benchcommit -bin $(BIN)/slow -old $(BIN)/slow-old $(BENCH_FLAGS)

bench-topics: build old ## measure one topic and many beside the unnamed log of OLD (BENCH_FLAGS)
	$(GO) run -buildvcs=false ./test/benchtopics -bin $(BIN) -old $(BIN)/old $(BENCH_FLAGS)

bench-mirror: build ## measure a mirror beside a ProduceStream (BENCH_FLAGS)
	$(GO) run -buildvcs=false ./test/benchmirror -bin $(BIN) $(BENCH_FLAGS)

bench-log: build ## measure the local log beside its peers, and a node's storage (BENCH_FLAGS of the first)
	cd test/benchlog && GOWORK=off $(GO) run -buildvcs=false . $(BENCH_FLAGS)
	$(GO) run -buildvcs=false ./test/bench -bin $(BIN) -only catchup,memory -rounds 3

bench-go: ## run the Go benchmarks, for benchstat (BENCH, PKG, TEST_FLAGS)
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem -p 1 $(TEST_FLAGS) $(PKG)

## --- the source ---

lint: $(LINT) ## golangci-lint with .golangci.yml
	$(LINT) run $(PKG)

fmt: $(LINT) $(TOOLS)/gen.stamp ## format Go and .proto files
	$(LINT) fmt
	$(BUF) format -w

gen: $(TOOLS)/gen.stamp ## generate pkg/api from its .proto files
	$(BUF) lint
	$(BUF) generate

gen-check: $(TOOLS)/gen.stamp ## fail when generated code is not what make gen makes
	$(BUF) lint
	$(BUF) format -d --exit-code
	@set -eu; tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	$(BUF) generate -o "$$tmp"; \
	if ! diff -ru --exclude='*.proto' --exclude='*_test.go' pkg/api "$$tmp/pkg/api"; then \
		echo "pkg/api is not what its .proto files generate: run make gen" >&2; exit 1; \
	fi

# Every go.mod of the repository, and those whose module has packages of ours; the first of
# them is held by lint and test.
MODULES := . $(patsubst %/go.mod,%,$(wildcard test/*/go.mod tools/*/go.mod))
OURS    := $(patsubst %/go.mod,%,$(wildcard test/*/go.mod)) tools/promises tools/supply

# A change to go.mod can leave the others behind, of which each names the first.
modules: ## every module of the repository builds as it is committed: go.mod and go.sum lack nothing
	@set -eu; for module in $(MODULES); do \
		(cd "$$module" && GOWORK=off $(GO) mod tidy -diff) || { echo "$$module: go mod tidy there" >&2; exit 1; }; \
	done
	@set -eu; for module in $(OURS); do \
		echo "vet $$module"; (cd "$$module" && GOWORK=off $(GO) vet -mod=readonly ./...); \
	done

## --- what is promised (docs/promises.md) ---

PROMISED := ./pkg/api/... ./pkg/apierr/... ./pkg/client/... ./pkg/commitlog/... ./pkg/vfs/... ./pkg/discovery/... ./pkg/balance/... ./pkg/devcluster/...
# The promised packages that build for Windows.
PORTABLE := ./pkg/api/... ./pkg/apierr ./pkg/client ./pkg/balance/... ./pkg/discovery $(patsubst %,./pkg/discovery/%/...,discoverytest dns static zk)
BASELINE := test/promises/released

promises: $(TOOLS)/promises.stamp $(TOOLS)/gen.stamp ## nothing is gone that importers and callers of the last release use
	cd tools/promises && GOWORK=off $(GO) test ./...
	@$(TOOLS)/goapi check $(BASELINE)/go.txtar || { echo "$(BROKEN)" >&2; exit 1; }
	@$(BUF) breaking --against $(BASELINE)/proto || { echo "$(BROKEN)" >&2; exit 1; }
	@GOOS=windows $(GO) build $(PORTABLE) || { echo "$(BROKEN)" >&2; exit 1; }

BROKEN := This was released and has to stay: docs/promises.md says what to do.

release-baseline: $(TOOLS)/promises.stamp ## for a release: all that is there today is promised from now on
	$(TOOLS)/goapi write $(BASELINE)/go.txtar $(PROMISED)
	rm -rf $(BASELINE)/proto && cp -r pkg/api $(BASELINE)/proto && find $(BASELINE)/proto -name '*.go' -delete
	LOGD_TEST_RELEASE=$(VERSION) $(GO) test -count 1 -run '^TestReleased' ./cmd/... ./test/metrics ./test/promises/... ./test/e2e

## --- where it comes from ---

sbom: $(TOOLS)/supply.stamp ## bin/sbom: what each program is made of, in CycloneDX's format
	@mkdir -p $(BIN)/sbom
	for program in logd logproxy; do \
		GOFLAGS=-tags=grpcnotrace $(TOOLS)/cyclonedx-gomod app -json -std -licenses \
			-output $(BIN)/sbom/$$program.cdx.json -main cmd/$$program . || exit 1; \
	done

licenses: $(TOOLS)/supply.stamp ## write docs/dependencies.md: the modules of both programs and their licences
	$(TOOLS)/licenses . ./cmd/... >$(BIN)/dependencies.md
	sed '/^| module/,$$d' docs/dependencies.md | cat - $(BIN)/dependencies.md >$(BIN)/dependencies.new
	mv $(BIN)/dependencies.new docs/dependencies.md

# Two clones in folders of different names, and nothing taken from a cache of one in the other.
reproducible: ## build what is committed twice, in different places: the programs are the same to the bit
	@set -eu; tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	for place in one another/place; do \
		git clone -q . "$$tmp/$$place"; \
		GOCACHE="$$tmp/cache" $(MAKE) -s -C "$$tmp/$$place" build VERSION=$(VERSION) >/dev/null; \
		rm -rf "$$tmp/cache"; \
	done; \
	for program in logd logproxy; do \
		cmp "$$tmp/one/bin/$$program" "$$tmp/another/place/bin/$$program"; \
		sha256sum "$$tmp/one/bin/$$program" | sed "s| .*|  $$program|"; \
	done

supply-check: $(TOOLS)/supply.stamp sbom ## modules are what go.sum says, licences what docs/dependencies.md says
	@set -eu; for module in $(MODULES); do \
		printf '%s: ' "$$module"; (cd "$$module" && GOWORK=off $(GO) mod verify); \
	done
	$(TOOLS)/licenses test/nomad . >/dev/null
	$(TOOLS)/licenses . ./cmd/... >$(BIN)/dependencies.md
	@if ! sed -n '/^| module/,$$p' docs/dependencies.md | diff -u - $(BIN)/dependencies.md; then \
		echo "docs/dependencies.md is not what the modules say: run make licenses" >&2; exit 1; \
	fi

ci: ## what .ci/run runs, without installing anything
	.ci/run --no-install

clean: ## remove bin
	rm -rf $(BIN)

$(LINT): tools/lint/go.mod tools/lint/go.sum
	cd tools/lint && GOWORK=off $(GO) build -buildvcs=false -o $(TOOLS)/ tool
	@touch $@

# Newer ones need modules that the module proxy does not hand out.
$(TOOLS)/deb.stamp: tools/deb/go.mod tools/deb/go.sum
	cd tools/deb && GOWORK=off $(GO) build -buildvcs=false -o $(TOOLS)/ tool
	@touch $@

$(TOOLS)/test.stamp: tools/test/go.mod tools/test/go.sum
	cd tools/test && GOWORK=off $(GO) build -buildvcs=false -o $(TOOLS)/ tool
	@touch $@

$(TOOLS)/supply.stamp: tools/supply/go.mod tools/supply/go.sum $(wildcard tools/supply/licenses/*.go)
	cd tools/supply && GOWORK=off $(GO) build -buildvcs=false -o $(TOOLS)/ tool
	@touch $@

$(TOOLS)/promises.stamp: tools/promises/go.mod tools/promises/go.sum $(wildcard tools/promises/goapi/*.go)
	cd tools/promises && GOWORK=off $(GO) build -buildvcs=false -o $(TOOLS)/ ./goapi
	@touch $@

$(TOOLS)/gen.stamp: tools/gen/go.mod tools/gen/go.sum
	cd tools/gen && GOWORK=off $(GO) build -buildvcs=false -o $(TOOLS)/ tool
	@touch $@
