# `make` alone lists the targets. Build output goes to ./bin, which git ignores. The tools
# are pinned in tools/*/go.mod and built from source.

GO      ?= go
# The version is the tag in a release, the output of git describe in a checkout, and dev in
# a tarball.
GIT     := $(if $(wildcard .git),$(shell git describe --tags --always --dirty 2>/dev/null))
VERSION ?= $(or $(GIT),dev)
REVISION = $(or $(if $(GIT),$(shell git rev-parse HEAD)),unknown)
PKG     ?= ./...

# All targets compile the same way, so they share the build cache.
# Only the race detector needs cgo.
export CGO_ENABLED = 0

BIN   := $(CURDIR)/bin
TOOLS := $(BIN)/tools
LINT  := $(TOOLS)/golangci-lint
BUF   := PATH="$(TOOLS):$$PATH" buf

# TEST_TIMEOUT limits the tests of one package. TEST_P is the number of packages tested at
# once. Most tests mainly wait, so TEST_P may exceed the number of cores. Its default is
# lower with the race detector.
TEST_TIMEOUT ?= 30m
TEST_FLAGS   ?=
FUZZTIME     ?= 30s
# make sim runs for SIM_HOURS virtual hours, for SIM_FOR real seconds, or for the one seed SIM_SEED.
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
# OLD is the release that make upgrade starts from: the latest tag, or RELEASED if there is
# no tag.
RELEASED := 32e62148
OLD      ?= $(or $(shell git describe --tags --abbrev=0 2>/dev/null),$(RELEASED))
OLD_BIN  := $(BIN)/old
# The last release without topics. The tests of their introduction always start from it.
BEFORE_TOPICS := 6b97757

.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
.PHONY: help build images deb dev demo soak check test test-race test-long test-system test-browser test-deploy upgrade sim crash fuzz bench old bench-commit bench-topics bench-mirror mirror-kills bench-proxy bench-cluster bench-log bench-go lint modules promises release-baseline fmt gen gen-check sbom licenses reproducible supply-check ci clean

help: ## list the targets
	@awk 'BEGIN { FS = ":.*## " } /^[a-z-]+:.*## / { printf "  %-16s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

## --- programs and packages ---

# grpcnotrace removes grpc's use of golang.org/x/net/trace, whose pages the programs never serve.
build: ## build the static programs bin/logd and bin/logproxy
	$(GO) build -tags grpcnotrace -trimpath -buildvcs=$(if $(GIT),auto,false) -ldflags '-s -w -X main.version=$(VERSION)' -o $(BIN)/ ./cmd/...

images: build ## build the docker images logd:dev, with both programs, and logd-client:dev (IMAGE, CLIENT_IMAGE)
	$(GO) build -trimpath -buildvcs=false -ldflags '-s -w' -o $(BIN)/image/client ./examples/client
	docker build $(IMAGE_FLAGS) --build-arg VERSION=$(VERSION) --build-arg REVISION=$(REVISION) --target logd -t $(IMAGE) -f deploy/docker/Dockerfile .
	docker build $(IMAGE_FLAGS) --target client -t $(CLIENT_IMAGE) -f deploy/docker/Dockerfile .

# The tag v1.2.3 gives version 1.2.3. A version without a tag sorts before every tagged
# version. The same commit always gives identical packages.
DEB_ARCH    ?= $(shell $(GO) env GOARCH)
DEB_VERSION ?= $(subst -,+,$(or $(patsubst v%,%,$(filter v%,$(VERSION))),0~$(DEB_DATE).$(VERSION)))
DEB_EPOCH   := $(or $(if $(GIT),$(shell git log -1 --format=%ct)),1)
DEB_DATE     = $(shell date -u -d @$(DEB_EPOCH) +%Y%m%d%H%M%S)
deb: build $(TOOLS)/deb.stamp ## build the Debian packages bin/deb/logd_*.deb and logproxy_*.deb (DEB_VERSION)
	@rm -rf $(BIN)/deb && mkdir -p $(BIN)/deb
	@gzip -9nc CHANGELOG.md >$(BIN)/deb/CHANGELOG.md.gz
	@set -eu; for package in logd logproxy; do \
		gzip -9nc deploy/deb/$$package.8 >$(BIN)/deb/$$package.8.gz; \
		printf '%s (%s) unstable; urgency=medium\n\n  * CHANGELOG.md.gz lists the changes.\n\n -- The logd authors <maintainers@logd.invalid>  %s\n' \
			$$package '$(DEB_VERSION)' "$$(LC_ALL=C date -u -R -d @$(DEB_EPOCH))" | gzip -9n >$(BIN)/deb/$$package.changelog.gz; \
		DEB_ARCH=$(DEB_ARCH) DEB_VERSION='$(DEB_VERSION)' SOURCE_DATE_EPOCH=$(DEB_EPOCH) \
			$(TOOLS)/nfpm package -f deploy/deb/$$package.yaml -p deb -t $(BIN)/deb/; \
	done

dev: build ## run three nodes and a proxy in one process (DEV_FLAGS)
	$(BIN)/logd dev $(DEV_FLAGS)

demo: build ## run real processes, kill the leader twice and count every record (DEMO_FLAGS)
	$(GO) run -buildvcs=false ./test/demo -bin $(BIN) $(DEMO_FLAGS)

soak: build ## run real processes under load, with hostile clients, kills and drains, for SOAK=10m (SOAK_FLAGS)
	$(GO) run -buildvcs=false ./test/soak -bin $(BIN) -for $(SOAK) $(SOAK_FLAGS)

## --- tests ---

# The longest packages come first, so that none runs alone at the end.
TESTED = $(if $(filter ./...,$(PKG)),./test/e2e ./pkg/replica ./pkg/proxy/produce ./pkg/commitlog ./pkg/devcluster) $(PKG)

# The packages whose tests start clusters, and take longest.
SLOW = /test/|/pkg/replica$$|/pkg/devcluster|/pkg/agent$$|/pkg/mirror$$|/cmd/logd$$
check: ## build, vet and test the quick packages, in under two minutes
	$(GO) build ./...
	$(GO) vet ./...
	$(GO) test -short -vet off -p 4 $$($(GO) list ./... | grep -Ev '$(SLOW)')

# -vet off: make lint runs vet.
# -count 1: the cache of go test does not see changes to the programs that tests build and start.
test: ## run the tests that need only Go, except the slowest, in a few minutes (PKG, TEST_FLAGS)
	$(GO) test -short -vet off -count 1 -timeout $(TEST_TIMEOUT) -p $(or $(TEST_P),4) $(TEST_FLAGS) $(TESTED)

test-race: ## run all tests that need only Go and gcc, the slowest too, with the race detector (PKG, TEST_FLAGS)
	CGO_ENABLED=1 $(GO) test -race -count 1 -timeout $(TEST_TIMEOUT) -p $(or $(TEST_P),3) $(TEST_FLAGS) $(TESTED)

# -v shows skipped tests. The tests look for ZooKeeper's jars in Debian's location, or in
# LOGD_TEST_ZOOKEEPER. If that variable is set, the jars and java are required.
test-system: $(TOOLS)/test.stamp $(TOOLS)/deb.stamp ## run the tests that need root, iproute2, curl, docker, chromium, prometheus or other clients (build tag system)
	LOGD_TEST_TOOLS=$(TOOLS) $(GO) test -v -tags system -run '^TestSystem' -count 1 -timeout 22m -p 1 $(TEST_FLAGS) ./test/...
	cd test/deploy && GOWORK=off $(GO) test -v -tags system -run '^TestSystem' -count 1 -timeout 8m $(TEST_FLAGS) ./k8s
	@$(MAKE) --no-print-directory test-browser

# test/deploy is a separate module because its dependencies (Kubernetes, Helm) are large.
test-deploy: ## check the files in deploy for Kubernetes, Helm, Nomad and Grafana, against their libraries and our programs
	cd test/deploy && GOWORK=off $(GO) test -vet all -count 1 -timeout 6m -p 2 $(TEST_FLAGS) ./...

test-browser: ## test the admin pages in Debian's chromium (TEST_FLAGS=-update writes the pictures in docs/images)
	cd test/e2e/browser && GOWORK=off $(GO) test -v -run '^TestSystem' -count 1 -timeout 6m $(TEST_FLAGS) ./...

test-long: ## run the tests that take a minute each, without the race detector
	$(GO) test -v -run '^TestLong' -count 1 -timeout 12m $(TEST_FLAGS) ./test/e2e

# Builds the programs of OLD into OLD_BIN.
old:
	@set -eu; tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	GO=$(GO) test/promises/source.sh $(OLD) "$$tmp"; \
	cd "$$tmp" && $(GO) build -tags grpcnotrace,hashicorpmetrics -trimpath -buildvcs=false -ldflags '-X main.version=$(OLD)' -o $(OLD_BIN)/ ./cmd/...

upgrade: old ## upgrade a cluster under load from OLD (a tag or commit, by default the last release), and roll it back
	@$(MAKE) --no-print-directory old OLD=$(BEFORE_TOPICS) OLD_BIN=$(BIN)/before-topics
	LOGD_OLD_BIN=$(OLD_BIN) LOGD_BEFORE_TOPICS_BIN=$(BIN)/before-topics $(GO) test -v -run '^TestUpgrade' -count 1 $(TEST_FLAGS) ./test/e2e

sim: ## simulate replication in virtual time and check every step (SIM_HOURS=50, SIM_FOR=seconds, SIM_FROM=, SIM_SEED=)
	$(GO) test -c -o $(BIN)/sim.test ./pkg/replica
	@cd pkg/replica && SIM_HOURS=$(SIM_HOURS) SIM_FOR=$(SIM_FOR) SIM_FROM=$(SIM_FROM) SIM_SEED=$(SIM_SEED) $(BIN)/sim.test -test.run '^TestSim$$' -test.timeout 0

crash: ## check every state that a crash can leave (two million) against a model (CRASH_FLAGS="-seed 1")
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

bench: build ## measure a cluster of real processes and print one line per goal (BENCH_FLAGS)
	$(GO) run -buildvcs=false ./test/bench -bin $(BIN) $(BENCH_FLAGS)

bench-proxy: build ## measure logproxy beside nginx, haproxy and no proxy (BENCH_FLAGS="-time 1s -rounds 3 -only unary")
	-@test/benchproxy/peers.sh $(BIN)/peers
	$(GO) run -buildvcs=false ./test/benchproxy -bin $(BIN) -peers $(BIN)/peers $(BENCH_FLAGS)

# The peers are built like ours: static, from modules, at pinned versions.
bench-cluster: build ## measure logd beside NATS JetStream and etcd (BENCH_FLAGS as for bench-proxy)
	cd test/benchcluster && GOWORK=off $(GO) build -trimpath -buildvcs=false -ldflags '-s -w' -o $(BIN)/peers/etcd go.etcd.io/etcd/server/v3
	cd test/benchcluster && GOWORK=off $(GO) build -trimpath -buildvcs=false -ldflags '-s -w' -o $(BIN)/peers/nats-server github.com/nats-io/nats-server/v2
	cd test/benchcluster && GOWORK=off $(GO) run -buildvcs=false . -bin $(BIN) -peers $(BIN)/peers $(BENCH_FLAGS)

bench-commit: ## measure durable commits beside those of OLD, on disks of different speed (BENCH_FLAGS)
	@set -eu; tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	GO=$(GO) test/promises/source.sh $(OLD) "$$tmp"; \
	test/benchcommit/build.sh "$$tmp" $(BIN)/slow-old
	test/benchcommit/build.sh . $(BIN)/slow
	$(GO) run -buildvcs=false ./test/benchcommit -bin $(BIN)/slow -old $(BIN)/slow-old $(BENCH_FLAGS)

bench-topics: build old ## measure one topic and many beside the unnamed log of OLD (BENCH_FLAGS)
	$(GO) run -buildvcs=false ./test/benchtopics -bin $(BIN) -old $(OLD_BIN) $(BENCH_FLAGS)

bench-mirror: build ## measure a mirror beside a ProduceStream (BENCH_FLAGS)
	$(GO) run -buildvcs=false ./test/benchmirror -bin $(BIN) $(BENCH_FLAGS)

bench-log: build ## measure the local log beside its peers, and a node's storage (BENCH_FLAGS applies to the local log)
	cd test/benchlog && GOWORK=off $(GO) run -buildvcs=false . $(BENCH_FLAGS)
	$(GO) run -buildvcs=false ./test/bench -bin $(BIN) -only catchup,memory -rounds 3

bench-go: ## run the Go benchmarks, for benchstat (BENCH, PKG, TEST_FLAGS)
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem -p 1 $(TEST_FLAGS) $(PKG)

## --- the source ---

lint: $(LINT) ## run golangci-lint with .golangci.yml
	$(LINT) run $(PKG)

fmt: $(LINT) $(TOOLS)/gen.stamp ## format Go and .proto files
	$(LINT) fmt
	$(BUF) format -w

gen: $(TOOLS)/gen.stamp ## generate pkg/api from its .proto files
	$(BUF) lint
	$(BUF) generate

gen-check: $(TOOLS)/gen.stamp ## fail if the generated code differs from the output of make gen
	$(BUF) lint
	$(BUF) format -d --exit-code
	@set -eu; tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	$(BUF) generate -o "$$tmp"; \
	if ! diff -ru --exclude='*.proto' --exclude='*_test.go' pkg/api "$$tmp/pkg/api"; then \
		echo "pkg/api does not match its .proto files: run make gen" >&2; exit 1; \
	fi

# MODULES lists every module of the repository. OURS lists the modules that contain our own
# packages, except the root module, which lint and test check.
MODULES := . $(patsubst %/go.mod,%,$(wildcard test/*/go.mod tools/*/go.mod))
OURS    := $(patsubst %/go.mod,%,$(wildcard test/*/go.mod)) tools/promises tools/supply

# Other modules require the root module, so a change to its go.mod can make theirs stale.
modules: ## check that every module builds as committed, with a complete go.mod and go.sum
	@set -eu; for module in $(MODULES); do \
		(cd "$$module" && GOWORK=off $(GO) mod tidy -diff) || { echo "$$module: run go mod tidy there" >&2; exit 1; }; \
	done
	@set -eu; for module in $(OURS); do \
		echo "vet $$module"; (cd "$$module" && GOWORK=off $(GO) vet -mod=readonly ./...); \
	done

## --- compatibility promises (docs/promises.md) ---

PROMISED := ./pkg/api/... ./pkg/apierr/... ./pkg/client/... ./pkg/commitlog/... ./pkg/vfs/... ./pkg/discovery/... ./pkg/balance/... ./pkg/devcluster/... \
	./config ./pkg/agent ./pkg/proxy ./pkg/mirror ./pkg/tlsconf
# The promised packages that build for Windows.
PORTABLE := ./pkg/api/... ./pkg/apierr ./pkg/client ./pkg/balance/... ./pkg/discovery $(patsubst %,./pkg/discovery/%/...,discoverytest dns static zk)
BASELINE := test/promises/released

promises: $(TOOLS)/promises.stamp $(TOOLS)/gen.stamp ## check that the Go and gRPC APIs are compatible with the last release
	cd tools/promises && GOWORK=off $(GO) test ./...
	@$(TOOLS)/goapi check $(BASELINE)/go.txtar || { echo "$(BROKEN)" >&2; exit 1; }
	@$(BUF) breaking --against $(BASELINE)/proto || { echo "$(BROKEN)" >&2; exit 1; }
	@GOOS=windows $(GO) build $(PORTABLE) || { echo "$(BROKEN)" >&2; exit 1; }

BROKEN := This was released and has to stay: docs/promises.md says what to do.

release-baseline: $(TOOLS)/promises.stamp ## record the current interfaces as promised, for a release
	$(TOOLS)/goapi write $(BASELINE)/go.txtar $(PROMISED)
	rm -rf $(BASELINE)/proto && cp -r pkg/api $(BASELINE)/proto && find $(BASELINE)/proto -name '*.go' -delete
	LOGD_TEST_RELEASE=$(VERSION) $(GO) test -count 1 -run '^TestReleased' ./cmd/... ./test/promises/metrics ./test/promises/... ./test/e2e

## --- supply chain ---

sbom: $(TOOLS)/supply.stamp ## write a CycloneDX bill of materials for each program to bin/sbom
	@mkdir -p $(BIN)/sbom
	for program in logd logproxy; do \
		GOFLAGS=-tags=grpcnotrace $(TOOLS)/cyclonedx-gomod app -json -std -licenses \
			-output $(BIN)/sbom/$$program.cdx.json -main cmd/$$program . || exit 1; \
	done

licenses: $(TOOLS)/supply.stamp ## write docs/dependencies.md: the modules of both programs and their licences
	$(TOOLS)/licenses . ./cmd/... >$(BIN)/dependencies.md
	sed '/^| module/,$$d' docs/dependencies.md | cat - $(BIN)/dependencies.md >$(BIN)/dependencies.new
	mv $(BIN)/dependencies.new docs/dependencies.md

# The two clones have different paths and share no build cache.
reproducible: ## build HEAD in two different folders and check that the programs are identical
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

supply-check: $(TOOLS)/supply.stamp sbom ## check the modules against go.sum, and their licences against docs/dependencies.md
	@set -eu; for module in $(MODULES); do \
		printf '%s: ' "$$module"; (cd "$$module" && GOWORK=off $(GO) mod verify); \
	done
	$(TOOLS)/licenses . ./cmd/... >$(BIN)/dependencies.md
	@if ! sed -n '/^| module/,$$p' docs/dependencies.md | diff -u - $(BIN)/dependencies.md; then \
		echo "docs/dependencies.md does not match the modules: run make licenses" >&2; exit 1; \
	fi

ci: ## run .ci/run without installing anything
	.ci/run --no-install

clean: ## remove bin
	rm -rf $(BIN)

$(LINT): tools/lint/go.mod tools/lint/go.sum
	cd tools/lint && GOWORK=off $(GO) build -buildvcs=false -o $(TOOLS)/ tool
	@touch $@

# Newer versions of nfpm need modules that the module proxy does not serve.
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
