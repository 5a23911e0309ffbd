# `make` alone lists the targets. Build output goes to ./bin, which git ignores. The tools
# are pinned in tools/*/go.mod and built from source.

GO      ?= go
# The version is the commit's tag, or else a number with the commit, such as v0.5.0+1a2b3c4d.
GIT     := $(if $(wildcard .git),$(shell git describe --tags --always --dirty 2>/dev/null))
VERSION ?= $(shell sh internal/process/version/version.sh)
REVISION = $(or $(if $(GIT),$(shell git rev-parse HEAD)),unknown)
PKG     ?= ./...

# Programs, tests, the programs that tests build, and the linter compile with the same flags, so they share the build
# cache. grpcnotrace removes grpc's use of golang.org/x/net/trace, whose pages the programs never serve.
# Only the race detector needs cgo. Programs and tests are linked without debug information, so none is compiled.
BUILD_FLAGS := -trimpath -tags=grpcnotrace -gcflags=all=-dwarf=false
export GOFLAGS := $(filter-out $(BUILD_FLAGS),$(shell $(GO) env GOFLAGS)) $(BUILD_FLAGS)
export CGO_ENABLED = 0
export GOWORK = off

BIN   := $(CURDIR)/bin
TOOLS := $(BIN)/tools
LINT  := $(TOOLS)/golangci-lint
# The underscore hides the folder from ./..., since npm packages can contain Go files.
SCRIPT_TOOLS  := $(TOOLS)/_scripts
KAFKA_TOOLS   := $(TOOLS)/_kafka
HANDLER_TOOLS := $(TOOLS)/_handlers
SITE_TOOLS    := $(TOOLS)/_site
BUF   := PATH="$(TOOLS):$$PATH" buf

# TEST_TIMEOUT limits the tests of one package. TEST_P is the number of packages tested at
# once. Most tests mainly wait, so TEST_P may exceed the number of cores. Its default is
# lower with the race detector.
TEST_TIMEOUT ?= 30m
TEST_FLAGS   ?=
FUZZTIME     ?= 30s
# make sim runs for SIM_SEEDS seeds, for SIM_HOURS virtual hours, for SIM_FOR real seconds, or for the one seed SIM_SEED.
SIM_SEED     ?=
SIM_SEEDS    ?=
SIM_FROM     ?=
SIM_TRACES   ?= $(BIN)/sim-traces
SIM_FOR      ?=
SIM_HOURS    ?= $(if $(SIM_SEED)$(SIM_SEEDS)$(SIM_FOR),,5)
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
CHAOS        ?= 1m
STAGES       ?=
PLANTED      ?=
# kafka-python 2.0.2, which only make test-kafka runs, needs Python 3.11 or older.
OLD_PYTHON   ?= /usr/bin/python3
# OLD is the release that make upgrade starts from: the latest tag, or RELEASED if there is
# no tag. docs/ops/upgrade.md gives the commit of each release, so the numbers need no tags.
RELEASED := v0.6.0
OLD      ?= $(or $(shell git describe --tags --abbrev=0 2>/dev/null),$(RELEASED))
OLD_BIN  := $(BIN)/old
# make upgrade-older uses the last release of format 2, and the last one whose programs are too old to work with the current ones.
BEFORE_PACKS := v0.2.0
TOO_OLD      := v0.5.0

.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
.PHONY: help build images deb dev demo soak soak-storage check test test-heavy test-race test-e2e test-e2e-race test-long test-system test-packages \
	test-bucket test-kubernetes test-browser test-deploy old upgrade upgrade-older sim deletions salvage crash chaos planted mirror-kills fuzz bench-driver bench bench-commit bench-topics bench-packs bench-keys bench-mirror \
	bench-bucket bench-proxy bench-cluster bench-kafka bench-speed bench-matrix bench-log bench-go lint lint-shell lint-scripts modules promises release-baseline fmt gen gen-proto gen-check sbom licenses \
	reproducible supply-check ci release-check clean test-race-short promises-go promises-proto proto-check precompile \
	test-kafka test-kafka-quick test-kafka-differential test-kafka-franz test-kafka-move test-kafka-memory

help: ## list the targets
	@awk 'BEGIN { FS = ":.*## " } /^[a-z0-9-]+:.*## / { printf "  %-16s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

## --- programs and packages ---

build: ## build the static programs bin/logd and bin/logproxy
	$(GO) build -buildvcs=$(if $(GIT),auto,false) -ldflags '-s -w -X main.version=$(VERSION)' -o $(BIN)/ ./cmd/...

# A container runs Linux on any system, so the images get programs of their own. deploy/docker/up uses those of build.
images: build ## build the docker images logd:dev, with both programs, and logd-client:dev (IMAGE, CLIENT_IMAGE)
	GOOS=linux $(GO) build -buildvcs=$(if $(GIT),auto,false) -ldflags '-s -w -X main.version=$(VERSION)' -o $(BIN)/image/ ./cmd/... ./examples/client
	docker build $(IMAGE_FLAGS) --build-arg VERSION=$(VERSION) --build-arg REVISION=$(REVISION) --target logd -t $(IMAGE) -f deploy/docker/Dockerfile .
	docker build $(IMAGE_FLAGS) --target client -t $(CLIENT_IMAGE) -f deploy/docker/Dockerfile .

# The tag v1.2.3 gives version 1.2.3. An untagged commit sorts between the releases
# around it. The same commit always gives identical packages.
DEB_ARCH    ?= $(shell $(GO) env GOARCH)
DEB_VERSION ?= $(shell sh internal/process/version/version.sh deb '$(VERSION)' '$(DEB_DATE)')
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

# GOOS and GOARCH are cleared because tools/dist itself runs on this machine.
DIST_PLATFORMS ?= darwin/amd64 darwin/arm64 linux/amd64 linux/arm64
.PHONY: dist dist-check
dist: ## write archives for Linux and macOS, and their checksums, to bin/dist (DIST_PLATFORMS)
	@rm -rf $(BIN)/dist
	GOOS= GOARCH= $(GO) run -buildvcs=false ./tools/dist -go $(GO) -version '$(VERSION)' -buildvcs $(if $(GIT),auto,false) \
		-time $(DEB_EPOCH) -out $(BIN)/dist $(DIST_PLATFORMS)

dist-check: ## run make dist in two clones of HEAD, compare the archives, and check their contents
	GO=$(GO) tools/dist/check.sh '$(VERSION)' $(DIST_PLATFORMS)

# The site's links to source files lead below SOURCE_URL.
SOURCE_URL ?= https://github.com/logd-io/logd/blob/main
.PHONY: site
site: $(SITE_TOOLS)/installed ## build the manual as a site with search, in bin/site/html; needs Python (SOURCE_URL)
	@rm -rf $(BIN)/site
	$(SITE_TOOLS)/bin/python tools/site/prepare.py $(BIN)/site '$(SOURCE_URL)'
	$(SITE_TOOLS)/bin/zensical build --strict -f $(BIN)/site/zensical.toml
	@echo "To read it at http://127.0.0.1:8000, run: python3 -m http.server -b 127.0.0.1 -d bin/site/html"

dev: build ## run three nodes and a proxy in one process (DEV_FLAGS)
	$(BIN)/logd dev $(DEV_FLAGS)

demo: build ## run real processes, kill the leader twice and count every record (DEMO_FLAGS)
	$(GO) run -buildvcs=false ./test/demo -bin $(BIN) $(DEMO_FLAGS)

soak: build ## run real processes under load, with hostile clients, kills and drains, for SOAK=10m (SOAK_FLAGS)
	$(GO) run -buildvcs=false ./test/soak -bin $(BIN) -for $(SOAK) $(SOAK_FLAGS)

soak-storage: build ## compare every retained record after deletions, kills, corrupt packs and full disks, for SOAK=10m (SOAK_FLAGS)
	$(GO) run -buildvcs=false ./test/soak/storage -bin $(BIN) -for $(SOAK) $(SOAK_FLAGS)

## --- tests ---

# -vet off: make lint runs vet.
# With TEST_REPORTS, a folder, each run leaves its results there as JSON.
CACHED_TEST = $(if $(TEST_REPORTS),$(TOOLS)/gotestsum --format-hide-empty-pkg --jsonfile "$$(mktemp $(TEST_REPORTS)/$@.XXXXXX)" --,$(GO) test) \
	-vet off -timeout $(TEST_TIMEOUT)
TEST = $(CACHED_TEST) -count 1
# -v shows skipped tests.
SYSTEM_TEST = LOGD_TEST_TOOLS=$(TOOLS) $(TEST) -v -tags grpcnotrace,system -p 1

# The longest packages come first, so that none runs alone at the end.
LONGEST = $(if $(filter ./...,$(PKG)),./internal/replica ./internal/replica/sim ./internal/proxy/calls/produce ./pkg/commitlog ./pkg/devcluster ./test/kafka)
# The packages whose tests start the programs.
E2E = /test/(e2e|soak)$$

# The packages whose tests start clusters, and take longest.
SLOW = /test/|/cmd/internal/deletions|/internal/replica$$|/replica/sim$$|/pkg/devcluster|/pkg/agent$$|/pkg/mirror$$|/cmd/logd$$
check: ## build, vet and test the quick packages, in under two minutes
	$(GO) build ./...
	$(GO) vet ./...
	$(GO) test -short -vet off -p 4 $$($(GO) list ./... | grep -Ev '$(SLOW)')

# $(call TEST_CHANGED,flags,packages) uses the cache of go test, so a package is tested again only if its binary has changed,
# or a file or variable that its tests read. That cache does not see the source of the programs that tests build. So the
# packages whose tests link gobuild always run. internal/testutil/makefile_test.go checks that no others build programs.
TEST_CHANGED = all=$$($(GO) list $(2)) || exit; \
	builders=$$($(GO) list -test -f '{{.ImportPath}} {{.Deps}}' $$all | sed -n 's|^\([^ ]*\)\.test .*/testutil/gobuild.*|\1|p'); \
	others=$$(echo "$$all" | grep -vxF "$${builders:-none}"); \
	status=0; \
	[ -z "$$others" ] || $(CACHED_TEST) -p $(or $(TEST_P),4) -parallel 8 $(1) $(TEST_FLAGS) $$others || status=1; \
	[ -z "$$builders" ] || $(TEST) -p $(or $(TEST_P),4) -parallel 8 $(1) $(TEST_FLAGS) $$builders || status=1; \
	exit $$status

test: ## run the tests that need only Go, with a few end-to-end tests; skips unchanged packages (PKG, TEST_FLAGS)
	@$(call TEST_CHANGED,-short,$(LONGEST) $(PKG))

# This searches the source for the tests that call testutil.Heavy. internal/testutil/makefile_test.go checks that it finds all.
test-heavy: ## run the sweeps, simulations and tests of size, which make test leaves out (PKG, TEST_FLAGS)
	@folders=$$($(GO) list -find -f '{{.Dir}}' $(LONGEST) $(PKG)) || exit; \
	files=$$(for folder in $$folders; do grep -ls 'testutil[.]Heavy(' "$$folder"/*_test.go; done); \
	[ -n "$$files" ] || { echo "$(PKG) has no heavy tests"; exit; }; \
	names=$$(awk -F '[ (]' '/^func / { name = $$2 } /testutil[.]Heavy[(]/ { print name }' $$files | sort -u | paste -sd '|' -); \
	$(call TEST_CHANGED,-run "^($$names)$$",$$(echo "$$files" | sed 's|/[^/]*$$||' | uniq))

test-race: TEST_TIMEOUT = 120m
test-race: ## run all but the end-to-end tests with the race detector, which needs gcc (PKG, TEST_FLAGS)
	CGO_ENABLED=1 $(TEST) -race -p $(or $(TEST_P),3) -parallel 4 $(TEST_FLAGS) $(if $(LONGEST),$(LONGEST) $$($(GO) list ./... | grep -Ev '$(E2E)'),$(PKG))

# The concurrent packages that records pass through. The simulation stands in for internal/replica, whose own tests take far longer.
CONCURRENT = $(addprefix ./internal/replica/,sim leader/batcher leader/coordinator leader/dispatch store/catalog store/pack consensus/raftnet consensus/raftstore) \
	$(addprefix ./internal/proxy/,calls/consume calls/produce calls/consumer calls/session routing/control protocols/kafka) \
	./pkg/commitlog ./internal/node/server/produce ./internal/base/rpc/rpcserver ./internal/base/limits/membudget
test-race-short: ## run the short tests of the data path with the race detector (TEST_FLAGS)
	CGO_ENABLED=1 $(TEST) -race -short -p $(or $(TEST_P),3) -parallel 4 $(TEST_FLAGS) $(CONCURRENT)

# The tests of other packages that -short skips or shrinks.
SHORTENED = -run '^Test(UDPBlocked|ThreeNodesStartedAtOnceFormOneCluster|ManySimultaneousHandshakesSucceed|ACursorAndAPipe)$$' ./internal/cluster/membership ./pkg/agent ./pkg/proxy ./cmd/logd
test-e2e: ## run the end-to-end, crash and other tests that make test leaves out (TEST_FLAGS)
	$(TEST) -p 1 -skip '^Test(Long|Released|Smoke|Upgrade)' $(TEST_FLAGS) ./test/e2e ./test/soak ./test/crash
	$(TEST) $(SHORTENED) $(TEST_FLAGS)

test-e2e-race: ## run the end-to-end tests with the race detector in the programs (TEST_FLAGS)
	CGO_ENABLED=1 $(TEST) -race -p 1 -timeout 60m $(TEST_FLAGS) ./test/e2e ./test/soak

test-long: ## run the end-to-end tests that take a minute each
	$(TEST) -v -run '^TestLong' $(TEST_FLAGS) ./test/e2e
	LOGD_FULL=1 $(TEST) $(TEST_FLAGS) ./examples/bank

# The tests look for ZooKeeper's jars in Debian's location, or in LOGD_TEST_ZOOKEEPER. If that variable is set, the jars
# and java are required.
test-system: $(TOOLS)/test.stamp $(SCRIPT_TOOLS)/installed ## run the tests that need root, iproute2, curl, chromium, prometheus, PostgreSQL or other clients (build tag system)
	@status=0; \
	$(SYSTEM_TEST) -run '^TestSystem' -skip '^TestSystem(Packaged|Bucket|KafkaClientsStay)' $(TEST_FLAGS) ./test/e2e/... ./test/handlers ./tools/monitoring || status=1; \
	(cd test/deploy && $(SYSTEM_TEST) -run '^TestSystem' $(TEST_FLAGS) ./k8s) || status=1; \
	$(MAKE) --no-print-directory test-browser && exit $$status

test-packages: $(TOOLS)/deb.stamp ## install and run the Debian packages and the images; needs root and docker
	$(SYSTEM_TEST) -run '^TestSystemPackaged' $(TEST_FLAGS) ./test/e2e
	cd test/deploy && $(SYSTEM_TEST) $(TEST_FLAGS) ./deb

test-bucket: $(TOOLS)/s3.stamp $(TOOLS)/ceph.stamp ## fill versitygw and Ceph under kills, destroy every node, and restore; needs root and Debian
	$(SYSTEM_TEST) -run '^TestSystemBucket' $(TEST_FLAGS) ./test/e2e

test-kubernetes: TEST_TIMEOUT = 110m
test-kubernetes: ## follow docs/ops/kubernetes.md on throw-away clusters, which need root, or on that of LOGD_TEST_KUBECONFIG
	$(if $(LOGD_TEST_KUBECONFIG),,test/kubernetes/cluster/install.sh $(TOOLS)/kubernetes)
	PATH="$(TOOLS)/kubernetes/bin:$$PATH" CNI=$(TOOLS)/kubernetes/cni $(SYSTEM_TEST) -parallel 2 $(TEST_FLAGS) ./test/kubernetes

# test/kafka/interop is a separate module, so that logd does not depend on sarama or kafka-go.
KAFKA_TEST = cd test/kafka/interop && $(TEST) -parallel 4 .
include test/kafka/interop/install.mk

test-kafka-quick: build kafka-clients ## run the part of test-kafka that CI runs (TEST_FLAGS)
	$(KAFKA_TEST) -short $(TEST_FLAGS)

test-kafka: $(KAFKA_TOOLS)/java-3/Driver.class $(KAFKA_TOOLS)/python-old/installed $(KAFKA_TOOLS)/admin/jars
test-kafka: build kafka-clients kafka-applications ## run Kafka's clients, scripts and applications, then the next three targets; test/kafka/interop/README.md lists what it needs (TEST_FLAGS)
	@status=0; \
	($(KAFKA_TEST) $(TEST_FLAGS)) || status=1; \
	$(if $(findstring -run,$(TEST_FLAGS)),true,$(MAKE) --no-print-directory -k -j1 test-kafka-differential test-kafka-franz test-kafka-move) && exit $$status

test-kafka-differential: $(KAFKA_TOOLS)/broker/jars ## send the same random calls to logd and to Apache Kafka; needs a JDK and Maven (TEST_FLAGS)
	test/kafka/interop/with-kafka.sh $< $(TEST) ./test/kafka -run Differential $(TEST_FLAGS)

test-kafka-franz: $(addprefix $(KAFKA_TOOLS)/,broker/jars kgo.test) build ## run franz-go's integration tests against logd and Apache Kafka (TEST_FLAGS)
	cd test/kafka/interop && ./with-kafka.sh $< $(TEST) -parallel 4 . -run FranzGoSuite $(TEST_FLAGS)

test-kafka-move: $(patsubst %,$(KAFKA_TOOLS)/%/jars,broker admin mirror-maker) build ## move records and offsets from Apache Kafka as the guide says (TEST_FLAGS)
	cd test/kafka/interop && ./with-kafka.sh $< $(TEST) . -run MoveFromKafka $(TEST_FLAGS)

test-kafka-memory: ## check that a proxy stays within 256 MiB under 500 demanding Kafka connections, and 50 readers of large records
	$(SYSTEM_TEST) -run '^TestSystemKafkaClientsStay' ./test/e2e $(TEST_FLAGS)

# test/deploy is a separate module because its dependencies (Kubernetes, Helm) are large.
test-deploy: ## check the files in deploy for Kubernetes, Helm, Nomad and Grafana, against their libraries and our programs
	cd test/deploy && $(TEST) -p 2 $(TEST_FLAGS) ./...

IDENTITY_TOOLS := $(TOOLS)/identity
IDENTITY_TEST   = LOGD_TEST_IDENTITY_TOOLS=$(IDENTITY_TOOLS) $(SYSTEM_TEST)

.PHONY: test-identity
test-identity: $(addprefix $(KAFKA_TOOLS)/,java-4/Driver.class python/installed admin/jars)
test-identity: build old $(addprefix $(IDENTITY_TOOLS)/,provider/provider.mjs conda/installed) ## follow docs/ops/identity.md with a real issuer, oauth2-proxy, Kubernetes' API server and Kafka's clients; needs micromamba, npm, jq and chromium (TEST_FLAGS)
	@status=0; \
	$(IDENTITY_TEST) -run '^TestSystem' $(TEST_FLAGS) ./test/identity -old $(OLD_BIN) || status=1; \
	(cd test/e2e/browser && $(IDENTITY_TEST) -run '^TestIdentity' $(TEST_FLAGS) .) || status=1; \
	(cd test/kafka/interop && $(IDENTITY_TEST) -run '^TestIdentity' $(TEST_FLAGS) .) && exit $$status

# Node looks for packages beside the script.
$(IDENTITY_TOOLS)/provider/provider.mjs: $(addprefix test/identity/provider/,provider.mjs package.json package-lock.json)
	mkdir -p $(@D) && cp $(filter %.json,$^) $(@D)
	cd $(@D) && npm ci --ignore-scripts --no-audit --no-fund
	cp $< $@

$(IDENTITY_TOOLS)/conda/installed:
	micromamba create -y -q -p $(@D) -c conda-forge oauth2-proxy=7.15 kubernetes-server=1.34 kubernetes-client=1.34 etcd
	@touch $@

include test/handlers/install.mk

.PHONY: test-handlers bench-handlers
test-handlers: $(HANDLERS) ## run stock handlers in Python, Node and Go behind deliver blocks, under kills; needs Python and npm (TEST_FLAGS)
	$(SYSTEM_TEST) -run '^TestSystem' $(TEST_FLAGS) ./test/handlers -libraries $(HANDLER_TOOLS)

.PHONY: test-nomad
test-nomad: ## validate the Nomad jobs, and follow docs/ops/nomad.md on a real Nomad; needs micromamba, Debian, root and cgroup v1 (TEST_FLAGS)
	test/deploy/nomad/cluster/install.sh $(TOOLS)/nomad
	cd test/deploy && LOGD_TEST_NOMAD_TOOLS=$(TOOLS)/nomad $(SYSTEM_TEST) -run '^TestSystem' $(TEST_FLAGS) ./nomad

test-browser: ## test the console and the admin pages in Debian's chromium (TEST_FLAGS=-update writes the pictures in docs/images)
	cd test/e2e/browser && $(TEST) -v -run '^TestSystem' . $(TEST_FLAGS)

# Builds the programs of OLD into OLD_BIN. They share the build cache with the current programs, unless they need another tag.
old:
	@set -eu; tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	tag=$$(GO=$(GO) test/promises/source.sh $(OLD) "$$tmp"); \
	cd "$$tmp" && $(GO) build $${tag:+-tags grpcnotrace,$$tag} -buildvcs=false -ldflags '-s -w -X main.version=$(OLD)' -o $(OLD_BIN)/ ./cmd/...

upgrade: old ## upgrade under load from the last release with a rollback, mix its programs with the current ones, and migrate formats 1 to 4 (OLD)
	LOGD_OLD_BIN=$(OLD_BIN) $(SYSTEM_TEST) -run '^TestUpgrade' -skip '^TestUpgradeOlder' $(TEST_FLAGS) ./test/e2e

upgrade-older: ## migrate what v0.2.0 writes, and check that v0.4.0 is refused without harm; one test needs root
	@$(MAKE) --no-print-directory old OLD=$(BEFORE_PACKS) OLD_BIN=$(BIN)/before-packs
	@$(MAKE) --no-print-directory old OLD=$(TOO_OLD) OLD_BIN=$(BIN)/too-old
	LOGD_BEFORE_PACKS_BIN=$(BIN)/before-packs LOGD_TOO_OLD_BIN=$(BIN)/too-old $(SYSTEM_TEST) -run '^TestUpgradeOlder' $(TEST_FLAGS) ./test/e2e

sim: ## simulate replication in virtual time and check every step (SIM_FROM=700 SIM_SEEDS=300, SIM_HOURS=50, SIM_FOR=seconds, SIM_SEED=)
	$(GO) test -c -o $(BIN)/sim.test ./internal/replica/sim
	@cd internal/replica/sim && SIM_HOURS=$(SIM_HOURS) SIM_FOR=$(SIM_FOR) SIM_FROM=$(SIM_FROM) SIM_SEED=$(SIM_SEED) SIM_SEEDS=$(SIM_SEEDS) \
		SIM_TRACES=$(abspath $(SIM_TRACES)) $(BIN)/sim.test -test.run '^TestSim$$' -test.timeout 0

deletions: ## change all settings at random, and check each deletion against a model (DELETIONS_FROM=1, DELETIONS_SEEDS=200)
	$(GO) test -v -vet off -count 1 -timeout 350m ./cmd/internal/deletions -from $(or $(DELETIONS_FROM),1) -seeds $(or $(DELETIONS_SEEDS),200)

salvage: ## corrupt each entry of a single server's log, and check what logd recover saves
	SALVAGE_SEED=0 $(TEST) -run '^TestSalvageSweep' ./internal/replica/offline

crash: ## check every state that a crash can leave (two million) against a model (CRASH_FLAGS="-seed 1")
	$(GO) run -buildvcs=false ./test/crash $(CRASH_FLAGS)
	LOGD_FULL=1 $(TEST) -run '^TestPacks|^TestAPurge' ./test/crash

chaos: ## inject random faults under full load, and check the clients' histories (CHAOS=1m for each test)
	LOGD_CHAOS=$(CHAOS) $(TEST) -tags grpcnotrace,system -run '^TestChaos' -parallel 1 $(TEST_FLAGS) ./test/e2e

planted: ## build the code with deliberate bugs, and show that a test catches each (PLANTED selects by name)
	$(TEST) -run TestPlantedBugs ./test/crash
	$(GO) run -buildvcs=false ./test/crash/planted $(PLANTED)

mirror-kills: ## kill a mirror a thousand times, and the leaders of both clusters, and compare the copy
	LOGD_TEST_MIRROR_KILLS=1000 $(SYSTEM_TEST) -run '^TestSystemMirrorSurvivesKills' -timeout 40m ./test/e2e

fuzz: ## run every fuzz target for FUZZTIME
	@set -eu; for pkg in $$($(GO) list $(PKG)); do \
		for target in $$($(GO) test -list '^Fuzz' $$pkg | grep '^Fuzz' || true); do \
			echo "==> $$pkg $$target"; \
			$(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) $$pkg; \
		done; \
	done

## --- benchmarks ---

# test/bench is a separate module, so that logd does not depend on the systems that it is compared with.
BENCH_BUILD = $(GO) build -C test/bench -buildvcs=false -ldflags '-s -w'
bench-driver:
	$(BENCH_BUILD) -o $(TOOLS)/bench .

bench: build bench-driver ## measure failover, maintenance and idle cost (BENCH_FLAGS; -h lists them)
	$(TOOLS)/bench operations -bin $(BIN) $(BENCH_FLAGS)

bench-proxy: build bench-driver ## measure logproxy beside nginx, haproxy and no proxy (BENCH_FLAGS="-time 1s -rounds 3 -only unary")
	-@test/bench/peers.sh $(BIN)/peers
	$(TOOLS)/bench proxy -bin $(BIN) -peers $(BIN)/peers $(BENCH_FLAGS)

bench-cluster: build bench-driver ## measure logd beside NATS JetStream and etcd (BENCH_FLAGS)
	$(BENCH_BUILD) -o $(BIN)/peers/etcd go.etcd.io/etcd/server/v3
	$(BENCH_BUILD) -o $(BIN)/peers/nats-server github.com/nats-io/nats-server/v2
	$(TOOLS)/bench cluster -bin $(BIN) -peers $(BIN)/peers $(BENCH_FLAGS)

# Only a run with Kafka among its -targets needs the jars.
BENCH_HAS_KAFKA = $(if $(findstring -targets,$(BENCH_FLAGS)),$(findstring kafka,$(BENCH_FLAGS)),yes)
bench-kafka: $(if $(BENCH_HAS_KAFKA),$(KAFKA_TOOLS)/broker/jars)
bench-kafka: build bench-driver ## measure logd and its Kafka listener beside Apache Kafka; needs a JDK and Maven (BENCH_FLAGS)
	$(TOOLS)/bench kafka -bin $(BIN) -jars $(KAFKA_TOOLS)/broker/jars $(BENCH_FLAGS)

# Each release gets a worker with its own Go client.
bench-speed: build old bench-driver ## measure bulk loads, reads by key and single writes beside OLD and a minimal pipeline (BENCH_FLAGS)
	$(BENCH_BUILD) -o $(BIN)/bench-worker ./worker
	GO=$(GO) test/bench/oldworker.sh $(OLD) $(OLD_BIN)
	$(TOOLS)/bench speed -bin $(BIN) -old $(OLD_BIN) $(BENCH_FLAGS)

bench-matrix: build bench-driver ## time each feature through each interface, beside the best one (BENCH_FLAGS="-rows cursor")
	$(TOOLS)/bench matrix -bin $(BIN) -old= $(BENCH_FLAGS)

bench-commit: bench-driver ## measure durable commits beside those of OLD, on disks of different speed (BENCH_FLAGS)
	@set -eu; tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	GO=$(GO) test/promises/source.sh $(OLD) "$$tmp" >/dev/null; \
	test/bench/slowdisk.sh "$$tmp" $(BIN)/slow-old
	test/bench/slowdisk.sh . $(BIN)/slow
	$(TOOLS)/bench commit -bin $(BIN)/slow -old $(BIN)/slow-old $(BENCH_FLAGS)

bench-topics: build old bench-driver ## measure one topic and many beside the unnamed log of OLD (BENCH_FLAGS)
	$(TOOLS)/bench topics -bin $(BIN) -old $(OLD_BIN) $(BENCH_FLAGS)

bench-packs: build bench-driver ## measure what packing saves and costs, beside v0.2.0, which has no packs, and JetStream (BENCH_FLAGS)
	@$(MAKE) --no-print-directory old OLD=$(BEFORE_PACKS) OLD_BIN=$(BIN)/before-packs
	$(BENCH_BUILD) -o $(BIN)/peers/nats-server github.com/nats-io/nats-server/v2
	$(TOOLS)/bench packs -bin $(BIN) -old $(BIN)/before-packs -peers $(BIN)/peers $(BENCH_FLAGS)

bench-bucket: build bench-driver ## measure produces, reads and a new node with a bucket, beside local disks alone (BENCH_FLAGS)
	$(TOOLS)/bench bucket -bin $(BIN) $(BENCH_FLAGS)

bench-keys: build bench-driver ## measure conditions and reads by key, beside JetStream and etcd (BENCH_FLAGS)
	$(BENCH_BUILD) -o $(BIN)/peers/etcd go.etcd.io/etcd/server/v3
	$(BENCH_BUILD) -o $(BIN)/peers/nats-server github.com/nats-io/nats-server/v2
	$(TOOLS)/bench keys -bin $(BIN) -peers $(BIN)/peers $(BENCH_FLAGS)

bench-mirror: build bench-driver ## measure a mirror beside a ProduceStream (BENCH_FLAGS)
	$(TOOLS)/bench mirror -bin $(BIN) $(BENCH_FLAGS)

bench-handlers: ## measure a deliver block beside a worker of the Go client (BENCH=Deliver/grpc, TEST_FLAGS)
	$(GO) test -vet off -tags grpcnotrace,system -timeout $(TEST_TIMEOUT) -run '^$$' -bench '$(BENCH)' -benchtime 3x $(TEST_FLAGS) ./test/handlers

bench-log: build bench-driver ## measure the local log beside other logs, and a node's storage (BENCH_FLAGS)
	$(TOOLS)/bench log -bin $(BIN) $(BENCH_FLAGS)

bench-go: ## run the Go benchmarks, for benchstat (BENCH, PKG, TEST_FLAGS)
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem -p 1 $(TEST_FLAGS) $(PKG)

## --- the source ---

# OURS lists the modules that contain our own packages. The other MODULES only pin tools.
OURS    := . test/bench test/deploy test/e2e/browser test/handlers/golang test/kafka/interop tools/promises tools/supply
MODULES := $(sort $(OURS) $(patsubst %/go.mod,%,$(wildcard tools/*/go.mod)))

lint: $(LINT) ## run golangci-lint, which includes vet, on all modules or on PKG
	@status=0; for module in $(if $(filter ./...,$(PKG)),$(OURS),.); do \
		echo "lint $$module"; (cd "$$module" && $(LINT) run -c $(CURDIR)/.golangci.yml $(PKG)) || status=1; \
	done; exit $$status

lint-shell: ## run shellcheck on the scripts
	shellcheck .ci/run deploy/docker/up $$(git ls-files '*.sh')

PYTHON_EXAMPLES := examples/handler examples/outbox examples/workers
NODE_EXAMPLES   := examples/workers/worker.mjs
# Of these, tsc checks the files that begin with @ts-check.
BROWSER_SCRIPTS := internal/proxy/protocols/console/assets/*.js test/e2e/browser/testdata/keys.js
TSC             := $(SCRIPT_TOOLS)/node_modules/.bin/tsc --noEmit --strict --allowJs --skipLibCheck
lint-scripts: $(KAFKA_TOOLS)/python/installed $(KAFKA_TOOLS)/node/driver.mjs $(IDENTITY_TOOLS)/provider/provider.mjs $(HANDLERS)
lint-scripts: $(SCRIPT_TOOLS)/installed ## run ruff, mypy, eslint and tsc on the recipes, the console, the Kafka drivers, the handlers and the site's script; needs Python 3.14, Node 26 and npm
	$(SCRIPT_TOOLS)/bin/ruff check --no-cache --config tools/scripts/ruff.toml $(PYTHON_EXAMPLES) $(KAFKA_DRIVERS)/python test/handlers/python tools/site
	$(SCRIPT_TOOLS)/bin/ruff format --no-cache --config tools/scripts/ruff.toml --diff $(PYTHON_EXAMPLES) $(KAFKA_DRIVERS)/python test/handlers/python tools/site
	$(SCRIPT_TOOLS)/bin/mypy --strict --cache-dir $(SCRIPT_TOOLS)/cache $(PYTHON_EXAMPLES) tools/site
	$(SCRIPT_TOOLS)/bin/mypy --strict --cache-dir $(SCRIPT_TOOLS)/cache --python-executable $(KAFKA_TOOLS)/python/bin/python $(KAFKA_DRIVERS)/python
	PYTHONPATH=$(HANDLER_TOOLS)/stubs $(SCRIPT_TOOLS)/bin/mypy --strict --cache-dir $(SCRIPT_TOOLS)/cache --python-executable $(HANDLER_TOOLS)/python/bin/python \
		--untyped-calls-exclude log.v1 test/handlers/python
	$(SCRIPT_TOOLS)/node_modules/.bin/eslint -c $(SCRIPT_TOOLS)/eslint.config.mjs $(NODE_EXAMPLES) $(BROWSER_SCRIPTS) $(KAFKA_DRIVERS)/node/driver.mjs test/identity/provider/provider.mjs test/handlers/node/handler.mjs
	$(TSC) --checkJs --module nodenext --lib esnext --typeRoots $(SCRIPT_TOOLS)/node_modules/@types --types node $(NODE_EXAMPLES) $(KAFKA_TOOLS)/node/driver.mjs $(HANDLER_TOOLS)/node/handler.mjs
	$(TSC) --checkJs --module nodenext --lib esnext --typeRoots $(IDENTITY_TOOLS)/provider/node_modules/@types --types node $(IDENTITY_TOOLS)/provider/provider.mjs
	$(TSC) --module preserve --lib es2024,dom $(BROWSER_SCRIPTS)

fmt: $(LINT) $(TOOLS)/gen.stamp ## format Go and .proto files
	$(LINT) fmt
	$(BUF) format -w

# Building buf takes minutes. So make gen records a checksum of the inputs that have passed buf's checks.
GENERATED     := pkg/api internal/wire/node
PROTO_CHECKED := tools/gen/checked.sum
PROTO_SUM      = find buf.yaml buf.gen.yaml tools/gen/go.* $(GENERATED) $(BASELINE)/proto -type f ! -name '*_test.go' | LC_ALL=C sort | xargs cksum | cksum

# Tests write most generated files when they get -update. The order matters: the references describe pkg/api, the alerts are
# checked against the list of metrics, and the files for Kubernetes copy the alerts.
UPDATE = $(GO) test -vet off -count 1
gen: ## write all generated files: the gRPC code, the manual's references, the alerts and the dashboards
	@$(PROTO_SUM) | cmp -s - $(PROTO_CHECKED) || $(MAKE) --no-print-directory gen-proto
	$(UPDATE) ./pkg/api/log/v1 ./config ./cmd/logd ./cmd/logproxy ./test/promises/metrics ./tools/reference \
		-run '^Test(Reference|RenderGolden|CommandReference|ThePageListsEveryMetric)' -update
	$(UPDATE) ./tools/monitoring -run '^TestTheGeneratedFilesAreUpToDate$$' -update
	cd test/deploy && $(UPDATE) ./k8s -run '^TestPrometheusRule' -update
	@$(MAKE) --no-print-directory licenses

gen-proto: $(TOOLS)/gen.stamp
	$(BUF) lint
	$(BUF) generate
	@$(MAKE) --no-print-directory gen-check promises-proto
	@$(PROTO_SUM) >$(PROTO_CHECKED)

proto-check: ## run gen-check and promises-proto, unless make gen has checked the same inputs
	@if $(PROTO_SUM) | cmp -s - $(PROTO_CHECKED); then \
		echo "make gen has checked these .proto files and their code"; \
	else \
		$(MAKE) --no-print-directory gen-check promises-proto; \
	fi

gen-check: $(TOOLS)/gen.stamp ## fail if the gRPC code differs from the output of make gen
	$(BUF) lint
	$(BUF) format -d --exit-code
	@set -eu; tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	$(BUF) generate -o "$$tmp"; \
	for folder in $(GENERATED); do \
		diff -ru --exclude='*.proto' --exclude='*_test.go' $$folder "$$tmp/$$folder" || \
			{ echo "$$folder does not match its .proto files: run make gen" >&2; exit 1; }; \
	done

# Other modules require the root module, so a change to its go.mod can make theirs stale.
# Those that only pin tools do not, and are left to supply-check, since the check downloads all their dependencies.
CHECK_TIDY = for module in $(1); do (cd "$$module" && $(GO) mod tidy -diff) || { echo "$$module: run go mod tidy there" >&2; exit 1; }; done
modules: ## check that go.mod and go.sum of our modules are tidy, and test the benchmark driver
	@$(call CHECK_TIDY,$(OURS))
	cd test/bench && $(GO) test -vet off -count 1 ./...

## --- compatibility promises (docs/promises.md) ---

# The packages for applications. The others can change freely.
FOR_APPLICATIONS := ./config ./pkg/...
# The packages that build for Windows.
PORTABLE := ./pkg/api/... ./pkg/apierr ./pkg/client ./pkg/balance/... ./pkg/discovery $(addprefix ./pkg/discovery/,dns static zk)
BASELINE := test/promises/released

promises: promises-go promises-proto ## check that the Go and gRPC APIs are compatible with the last release

promises-go: $(TOOLS)/promises.stamp
	cd tools/promises && $(GO) test -vet off -count 1 ./...
	@$(TOOLS)/goapi check $(BASELINE)/go.txtar $(FOR_APPLICATIONS) || { echo "$(BROKEN)" >&2; exit 1; }
	@GOOS=windows $(TOOLS)/goapi typecheck $(PORTABLE) || { echo "$(BROKEN)" >&2; exit 1; }

promises-proto: $(TOOLS)/gen.stamp
	@$(BUF) breaking pkg/api --against $(BASELINE)/proto || { echo "$(BROKEN)" >&2; exit 1; }

BROKEN := This breaks programs that follow the manual: test/promises/README.md says what to do.

release-baseline: promises-go ## record the current interfaces and samples of stored data as promised, for a release
	$(TOOLS)/goapi write $(BASELINE)/go.txtar $(FOR_APPLICATIONS)
	rm -rf $(BASELINE)/proto && cp -r pkg/api $(BASELINE)/proto && find $(BASELINE)/proto -name '*.go' -delete
	LOGD_TEST_RELEASE=$(VERSION) $(GO) test -vet off -count 1 -run '^TestReleased' ./cmd/... ./test/promises/... ./test/kafka ./test/e2e

## --- supply chain ---

sbom: $(TOOLS)/supply.stamp ## write a CycloneDX bill of materials for each program to bin/sbom
	@mkdir -p $(BIN)/sbom
	for program in logd logproxy; do \
		$(TOOLS)/cyclonedx-gomod app -json -std -licenses \
			-output $(BIN)/sbom/$$program.cdx.json -main cmd/$$program . || exit 1; \
	done

licenses: $(TOOLS)/licenses ## write docs/dependencies.md: the modules of both programs and their licences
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
	@$(call CHECK_TIDY,$(filter-out $(OURS) tools/s3,$(MODULES)))
	@set -eu; for module in $(MODULES); do \
		printf '%s: ' "$$module"; (cd "$$module" && $(GO) mod verify); \
	done
	$(TOOLS)/licenses . ./cmd/... >$(BIN)/dependencies.md
	@if ! sed -n '/^| module/,$$p' docs/dependencies.md | diff -u - $(BIN)/dependencies.md; then \
		echo "docs/dependencies.md does not match the modules: run make gen" >&2; exit 1; \
	fi

# go list -export compiles, and links nothing.
precompile: ## fill the build cache for test-kafka-quick, lint and lint-scripts
	@set -eu; for module in test/e2e/browser test/deploy test/bench; do \
		$(GO) list -C "$$module" -export -test ./... >/dev/null; \
	done
	@$(MAKE) -s kafka-clients $(LINT) $(SCRIPT_TOOLS)/installed

ci: ## run .ci/run without installing anything
	.ci/run --no-install

release-check: ## run the slow checks that a release must pass besides .ci/run: simulations, system tests, upgrades, packages, races (STAGES)
	.ci/run --release $(STAGES)

clean: ## remove bin
	rm -rf $(BIN)

$(LINT): tools/lint/go.mod tools/lint/go.sum
	cd tools/lint && $(GO) build -buildvcs=false -o $(TOOLS)/ tool
	@touch $@

$(TOOLS)/gotestsum: tools/test/go.mod tools/test/go.sum
	cd tools/test && $(GO) build -buildvcs=false -o $@ gotest.tools/gotestsum
	@touch $@

# Builds the tools that a module pins. Newer versions of nfpm, in tools/deb, need modules that the module proxy does not serve.
$(TOOLS)/%.stamp: tools/%/go.mod tools/%/go.sum
	cd tools/$* && $(GO) build -buildvcs=false -o $(TOOLS)/ tool
	@touch $@

$(SCRIPT_TOOLS)/installed: $(wildcard tools/scripts/*)
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install -q --no-compile --disable-pip-version-check -r tools/scripts/requirements.txt
	cp tools/scripts/package*.json tools/scripts/eslint.config.mjs $(@D)
	cd $(@D) && npm ci --ignore-scripts --no-audit --no-fund
	@touch $@

$(SITE_TOOLS)/installed: tools/site/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install -q --no-compile --disable-pip-version-check -r $<
	@touch $@

$(TOOLS)/ceph.stamp: tools/s3/unpack-ceph.sh
	$< $(TOOLS)/ceph
	@touch $@

$(TOOLS)/supply.stamp: $(wildcard tools/supply/licenses/*.go)

# make gen needs only this tool of its module.
$(TOOLS)/licenses: tools/supply/go.mod tools/supply/go.sum $(wildcard tools/supply/licenses/*.go)
	cd tools/supply && $(GO) build -buildvcs=false -o $@ ./licenses
	@touch $@

$(TOOLS)/promises.stamp: tools/promises/go.mod tools/promises/go.sum $(wildcard tools/promises/goapi/*.go)
	cd tools/promises && $(GO) build -buildvcs=false -o $(TOOLS)/ ./goapi
	@touch $@
