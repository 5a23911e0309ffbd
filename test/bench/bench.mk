# The benchmarks. README.md has their methods, and BENCH_FLAGS=-h lists the flags of one.

BENCH ?= .

.PHONY: bench-driver bench-operations bench-proxy bench-cluster bench-kafka bench-speed bench-matrix \
	bench-commit bench-topics bench-packs bench-bucket bench-keys bench-mirror bench-log bench-go

# test/bench is a separate module, so that logd does not depend on the systems that it is compared with.
BENCH_BUILD = $(GO) build -C test/bench -buildvcs=false -ldflags '-s -w'
bench-driver:
	$(BENCH_BUILD) -o $(TOOLS)/bench .

### bench-operations: measure failover, maintenance and idle cost
bench-operations: build bench-driver
	$(TOOLS)/bench operations -bin $(BIN) $(BENCH_FLAGS)

### bench-proxy: measure logproxy beside nginx, haproxy and no proxy (BENCH_FLAGS="-time 1s -rounds 3 -only unary")
bench-proxy: build bench-driver
	-@test/bench/peers.sh $(BIN)/peers
	$(TOOLS)/bench proxy -bin $(BIN) -peers $(BIN)/peers $(BENCH_FLAGS)

### bench-cluster: measure logd beside NATS JetStream and etcd
bench-cluster: build bench-driver
	$(BENCH_BUILD) -o $(BIN)/peers/etcd go.etcd.io/etcd/server/v3
	$(BENCH_BUILD) -o $(BIN)/peers/nats-server github.com/nats-io/nats-server/v2
	$(TOOLS)/bench cluster -bin $(BIN) -peers $(BIN)/peers $(BENCH_FLAGS)

# Only a run with Kafka among its -targets needs the jars.
BENCH_HAS_KAFKA = $(if $(findstring -targets,$(BENCH_FLAGS)),$(findstring kafka,$(BENCH_FLAGS)),yes)
bench-kafka: $(if $(BENCH_HAS_KAFKA),$(KAFKA_TOOLS)/broker/jars)
### bench-kafka: measure logd and its Kafka listener beside Apache Kafka; needs a JDK and Maven
bench-kafka: build bench-driver
	$(TOOLS)/bench kafka -bin $(BIN) -jars $(KAFKA_TOOLS)/broker/jars $(BENCH_FLAGS)

# Each release gets a worker with its own Go client.
### bench-speed: measure bulk loads, reads by key and single writes beside OLD and a minimal pipeline
bench-speed: build old bench-driver
	$(BENCH_BUILD) -o $(BIN)/bench-worker ./worker
	GO=$(GO) test/bench/oldworker.sh $(OLD) $(OLD_BIN)
	$(TOOLS)/bench speed -bin $(BIN) -old $(OLD_BIN) $(BENCH_FLAGS)

### bench-matrix: time each feature through each interface, beside the best one (BENCH_FLAGS="-rows cursor")
bench-matrix: build bench-driver
	$(TOOLS)/bench matrix -bin $(BIN) -old= $(BENCH_FLAGS)

### bench-commit: measure durable commits beside those of OLD, on disks of different speed
bench-commit: bench-driver
	@set -eu; tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	GO=$(GO) test/promises/source.sh $(OLD) "$$tmp" >/dev/null; \
	test/bench/slowdisk.sh "$$tmp" $(BIN)/slow-old
	test/bench/slowdisk.sh . $(BIN)/slow
	$(TOOLS)/bench commit -bin $(BIN)/slow -old $(BIN)/slow-old $(BENCH_FLAGS)

### bench-topics: measure one topic and many beside the unnamed log of OLD
bench-topics: build old bench-driver
	$(TOOLS)/bench topics -bin $(BIN) -old $(OLD_BIN) $(BENCH_FLAGS)

### bench-packs: measure what packing saves and costs, beside v0.2.0, which has no packs, and JetStream
bench-packs: build bench-driver
	@$(MAKE) --no-print-directory old OLD=$(BEFORE_PACKS) OLD_BIN=$(BIN)/before-packs
	$(BENCH_BUILD) -o $(BIN)/peers/nats-server github.com/nats-io/nats-server/v2
	$(TOOLS)/bench packs -bin $(BIN) -old $(BIN)/before-packs -peers $(BIN)/peers $(BENCH_FLAGS)

### bench-bucket: measure produces, reads and a new node with a bucket, beside local disks alone
bench-bucket: build bench-driver
	$(TOOLS)/bench bucket -bin $(BIN) $(BENCH_FLAGS)

### bench-keys: measure conditions and reads by key, beside JetStream and etcd
bench-keys: build bench-driver
	$(BENCH_BUILD) -o $(BIN)/peers/etcd go.etcd.io/etcd/server/v3
	$(BENCH_BUILD) -o $(BIN)/peers/nats-server github.com/nats-io/nats-server/v2
	$(TOOLS)/bench keys -bin $(BIN) -peers $(BIN)/peers $(BENCH_FLAGS)

### bench-mirror: measure a mirror beside a ProduceStream
bench-mirror: build bench-driver
	$(TOOLS)/bench mirror -bin $(BIN) $(BENCH_FLAGS)

### bench-log: measure the local log beside other logs, and a node's storage
bench-log: build bench-driver
	$(TOOLS)/bench log -bin $(BIN) $(BENCH_FLAGS)

### bench-go: run the Go benchmarks, for benchstat (BENCH, PKG, TEST_FLAGS)
bench-go:
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem -p 1 $(TEST_FLAGS) $(or $(PKG),./...)
