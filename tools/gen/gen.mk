# Writes and checks the generated files.

BUF := PATH="$(TOOLS):$$PATH" buf

.PHONY: gen gen-proto proto-check gen-check

# Building buf takes minutes. So make gen records a checksum of the inputs that have passed buf's checks.
GENERATED     := pkg/api internal/wire/node
PROTO_CHECKED := tools/gen/checked.sum
PROTO_SUM      = find buf.yaml buf.gen.yaml tools/gen/go.* $(GENERATED) $(BASELINE)/proto -type f ! -name '*_test.go' | LC_ALL=C sort | xargs cksum | cksum

# Tests write most generated files when they get -update. The order matters: the references describe pkg/api, the alerts are
# checked against the list of metrics, and the files for Kubernetes copy the alerts.
UPDATE = $(GO) test -vet off -count 1
## gen: write all generated files: the gRPC code, the manual's references, the alerts and the dashboards
gen:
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

### proto-check: run gen-check and promises-proto, unless make gen has checked the same inputs
proto-check:
	@if $(PROTO_SUM) | cmp -s - $(PROTO_CHECKED); then \
		echo "make gen has checked these .proto files and their code"; \
	else \
		$(MAKE) --no-print-directory gen-check promises-proto; \
	fi

### gen-check: fail if the gRPC code differs from the output of make gen
gen-check: $(TOOLS)/gen.stamp
	$(BUF) lint
	$(BUF) format -d --exit-code
	@set -eu; tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	$(BUF) generate -o "$$tmp"; \
	for folder in $(GENERATED); do \
		diff -ru --exclude='*.proto' --exclude='*_test.go' $$folder "$$tmp/$$folder" || \
			{ echo "$$folder does not match its .proto files: run make gen" >&2; exit 1; }; \
	done
