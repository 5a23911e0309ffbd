# Builds and installs the tools that other targets need. They are pinned in tools/*/go.mod and tools/scripts.

TOOLS := $(BIN)/tools
# The underscore hides a folder from ./..., since npm packages can contain Go files.
SCRIPT_TOOLS := $(TOOLS)/_scripts

# OURS lists the modules that contain our own packages. The other MODULES only pin tools.
OURS    := . test/bench test/deploy test/e2e/browser test/handlers/golang test/kafka/interop tools/promises tools/supply
MODULES := $(sort $(OURS) $(patsubst %/go.mod,%,$(wildcard tools/*/go.mod)))

# Builds the tools that a module pins. Newer versions of nfpm, in tools/deb, need modules that the module proxy does not serve.
$(TOOLS)/%.stamp: tools/%/go.mod tools/%/go.sum
	cd tools/$* && $(GO) build -buildvcs=false -o $(TOOLS)/ tool
	@touch $@

$(TOOLS)/gotestsum: tools/test/go.mod tools/test/go.sum
	cd tools/test && $(GO) build -buildvcs=false -o $@ gotest.tools/gotestsum
	@touch $@

$(SCRIPT_TOOLS)/installed: $(wildcard tools/scripts/*)
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install -q --no-compile --disable-pip-version-check -r tools/scripts/requirements.txt
	cp tools/scripts/package*.json tools/scripts/eslint.config.mjs $(@D)
	cd $(@D) && npm ci --ignore-scripts --no-audit --no-fund
	@touch $@
