# The suites that start real programs. -v shows the tests that skip because the machine lacks something.

SYSTEM_SUITE = LOGD_TEST_TOOLS=$(TOOLS) $(SUITE) -v
CHAOS ?= 1m

.PHONY: test-e2e test-e2e-race test-long test-chaos test-system test-browser test-packages test-bucket test-kafka-memory \
	test-mirror-kills old upgrade test-upgrade test-upgrade-older

### test-e2e: run real programs under load, with kills and restarts
test-e2e:
	$(SUITE) $(TEST_FLAGS)

### test-e2e-race: run all end-to-end tests of test-all and test-e2e with the race detector in the programs
test-e2e-race: TEST_TIMEOUT = 60m
test-e2e-race:
	CGO_ENABLED=1 LOGD_SUITE='e2e heavy' $(TEST) -race -p 1 $(TEST_FLAGS) ./test/e2e ./test/soak

### test-long: run the end-to-end tests that take a minute each, and the example of a bank at its full size
test-long:
	$(SUITE) -v $(TEST_FLAGS)
	LOGD_FULL=1 $(TEST) $(TEST_FLAGS) ./examples/bank

# This also repeats the tests of test-e2e that have this name, for longer.
### test-chaos: inject random faults under full load, and check the clients' histories (CHAOS=1m for each test)
test-chaos:
	LOGD_CHAOS=$(CHAOS) $(TEST) -run '^TestChaos' -parallel 1 $(TEST_FLAGS) ./test/e2e

# The tests look for ZooKeeper's jars in Debian's location, or in LOGD_TEST_ZOOKEEPER. If that variable is set, the jars
# and java are required.
### test-system: run the tests that need root, iproute2, curl, prometheus, PostgreSQL or other clients
test-system: $(TOOLS)/test.stamp $(SCRIPT_TOOLS)/installed
	$(SYSTEM_SUITE) $(TEST_FLAGS)

### test-browser: test the console and the admin pages in chromium; TEST_FLAGS=-update writes the pictures in docs/images
test-browser:
	$(SUITE) -v $(TEST_FLAGS)

### test-packages: install and run the Debian packages and the images; needs root and docker
test-packages: $(TOOLS)/deb.stamp
	$(SYSTEM_SUITE) $(TEST_FLAGS)

### test-bucket: fill versitygw and Ceph under kills, destroy every node, and restore; needs root and Debian
test-bucket: $(TOOLS)/s3.stamp $(TOOLS)/ceph.stamp
	$(SYSTEM_SUITE) $(TEST_FLAGS)

$(TOOLS)/ceph.stamp: tools/s3/unpack-ceph.sh
	$< $(TOOLS)/ceph
	@touch $@

### test-kafka-memory: check that a proxy stays within 256 MiB under demanding Kafka clients; saturates the machine
test-kafka-memory:
	$(SYSTEM_SUITE) $(TEST_FLAGS)

### test-mirror-kills: kill a mirror a thousand times, and the leaders of both clusters, and compare the copy
test-mirror-kills: TEST_TIMEOUT = 40m
test-mirror-kills:
	LOGD_TEST_MIRROR_KILLS=1000 $(TEST) -v -run '^TestSystemMirrorSurvivesKills' ./test/e2e

# Builds the programs of OLD into OLD_BIN. They share the build cache with the current programs, unless they need another tag.
old:
	@set -eu; tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	tag=$$(GO=$(GO) test/promises/source.sh $(OLD) "$$tmp"); \
	cd "$$tmp" && $(GO) build $${tag:+-tags grpcnotrace,$$tag} -buildvcs=false -ldflags '-s -w -X main.version=$(OLD)' -o $(OLD_BIN)/ ./cmd/...

### upgrade: upgrade under load from the last release with a rollback, mix its programs with ours, and migrate older data (OLD)
upgrade: test-upgrade

test-upgrade: old
	LOGD_OLD_BIN=$(OLD_BIN) $(SYSTEM_SUITE) $(TEST_FLAGS)

### test-upgrade-older: migrate what BEFORE_PACKS writes, and check that TOO_OLD is refused without harm; one test needs root
test-upgrade-older:
	@$(MAKE) --no-print-directory old OLD=$(BEFORE_PACKS) OLD_BIN=$(BIN)/before-packs
	@$(MAKE) --no-print-directory old OLD=$(TOO_OLD) OLD_BIN=$(BIN)/too-old
	LOGD_BEFORE_PACKS_BIN=$(BIN)/before-packs LOGD_TOO_OLD_BIN=$(BIN)/too-old $(SYSTEM_SUITE) $(TEST_FLAGS)
