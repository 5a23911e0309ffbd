# Shows and checks what the programs are made of.

.PHONY: sbom licenses reproducible supply-check

### sbom: write a CycloneDX bill of materials for each program to bin/sbom
sbom: $(TOOLS)/supply.stamp
	@mkdir -p $(BIN)/sbom
	for program in logd logproxy; do \
		$(TOOLS)/cyclonedx-gomod app -json -std -licenses \
			-output $(BIN)/sbom/$$program.cdx.json -main cmd/$$program . || exit 1; \
	done

### licenses: write docs/dependencies.md: the modules of both programs and their licences
licenses: $(TOOLS)/licenses
	$(TOOLS)/licenses . ./cmd/... >$(BIN)/dependencies.md
	sed '/^| module/,$$d' docs/dependencies.md | cat - $(BIN)/dependencies.md >$(BIN)/dependencies.new
	mv $(BIN)/dependencies.new docs/dependencies.md

# The two clones have different paths and share no build cache.
### reproducible: build HEAD in two different folders and check that the programs are identical
reproducible:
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

### supply-check: check the modules against go.sum, and their licences against docs/dependencies.md
supply-check: $(TOOLS)/supply.stamp sbom
	@$(call CHECK_TIDY,$(filter-out $(OURS) tools/s3,$(MODULES)))
	@set -eu; for module in $(MODULES); do \
		printf '%s: ' "$$module"; (cd "$$module" && $(GO) mod verify); \
	done
	$(TOOLS)/licenses . ./cmd/... >$(BIN)/dependencies.md
	@if ! sed -n '/^| module/,$$p' docs/dependencies.md | diff -u - $(BIN)/dependencies.md; then \
		echo "docs/dependencies.md does not match the modules: run make gen" >&2; exit 1; \
	fi

$(TOOLS)/supply.stamp: $(wildcard tools/supply/licenses/*.go)

# make gen needs only this tool of its module.
$(TOOLS)/licenses: tools/supply/go.mod tools/supply/go.sum $(wildcard tools/supply/licenses/*.go)
	cd tools/supply && $(GO) build -buildvcs=false -o $@ ./licenses
	@touch $@
