# Checks what docs/promises.md promises about the Go and gRPC APIs.

.PHONY: promises promises-go promises-proto release-baseline

# The packages for applications. The others can change freely.
FOR_APPLICATIONS := ./config ./pkg/...
# The packages that build for Windows.
PORTABLE := ./pkg/api/... ./pkg/apierr ./pkg/client ./pkg/balance/... ./pkg/discovery $(addprefix ./pkg/discovery/,dns static zk)
BASELINE := test/promises/released

### promises: check that the Go and gRPC APIs are compatible with the last release
promises: promises-go promises-proto

promises-go: $(TOOLS)/promises.stamp
	cd tools/promises && $(GO) test -vet off -count 1 ./...
	@$(TOOLS)/goapi check $(BASELINE)/go.txtar $(FOR_APPLICATIONS) || { echo "$(BROKEN)" >&2; exit 1; }
	@GOOS=windows $(TOOLS)/goapi typecheck $(PORTABLE) || { echo "$(BROKEN)" >&2; exit 1; }

promises-proto: $(TOOLS)/gen.stamp
	@$(BUF) breaking pkg/api --against $(BASELINE)/proto || { echo "$(BROKEN)" >&2; exit 1; }

BROKEN := This breaks programs that follow the manual: test/promises/README.md says what to do.

### release-baseline: record the current interfaces and samples of stored data as promised, for a release
release-baseline: promises-go
	$(TOOLS)/goapi write $(BASELINE)/go.txtar $(FOR_APPLICATIONS)
	rm -rf $(BASELINE)/proto && cp -r pkg/api $(BASELINE)/proto && find $(BASELINE)/proto -name '*.go' -delete
	LOGD_TEST_RELEASE=$(VERSION) $(GO) test -vet off -count 1 -run '^TestReleased' ./cmd/... ./test/promises/... ./test/kafka ./test/e2e

$(TOOLS)/promises.stamp: tools/promises/go.mod tools/promises/go.sum $(wildcard tools/promises/goapi/*.go)
	cd tools/promises && $(GO) build -buildvcs=false -o $(TOOLS)/ ./goapi
	@touch $@
