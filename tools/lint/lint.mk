# The linters, and the other checks of the source.

LINT := $(TOOLS)/golangci-lint

.PHONY: lint lint-shell lint-scripts fmt modules precompile

## lint: run golangci-lint, which includes vet, on all modules or on PKG
lint: $(LINT)
	@status=0; for module in $(if $(PKG),.,$(OURS)); do \
		echo "lint $$module"; (cd "$$module" && $(LINT) run -c $(CURDIR)/.golangci.yml $(or $(PKG),./...)) || status=1; \
	done; exit $$status

### lint-shell: run shellcheck on the scripts
lint-shell:
	shellcheck .ci/run deploy/docker/up $$(git ls-files '*.sh')

PYTHON_EXAMPLES := examples/handler examples/outbox examples/workers
NODE_EXAMPLES   := examples/workers/worker.mjs
# Of these, tsc checks the files that begin with @ts-check.
BROWSER_SCRIPTS := internal/proxy/protocols/console/assets/*.js test/e2e/browser/testdata/keys.js
TSC             := $(SCRIPT_TOOLS)/node_modules/.bin/tsc --noEmit --strict --allowJs --skipLibCheck

lint-scripts: $(KAFKA_TOOLS)/python/installed $(KAFKA_TOOLS)/node/driver.mjs $(IDENTITY_TOOLS)/provider/provider.mjs $(HANDLERS)
### lint-scripts: run ruff, mypy, eslint and tsc on the recipes, the console, the Kafka drivers, the handlers and the site's script; needs Python 3.14, Node 26 and npm
lint-scripts: $(SCRIPT_TOOLS)/installed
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

### fmt: format Go and .proto files
fmt: $(LINT) $(TOOLS)/gen.stamp
	$(LINT) fmt
	$(BUF) format -w

# Other modules require the root module, so a change to its go.mod can make theirs stale.
# Those that only pin tools do not, and are left to supply-check, since the check downloads all their dependencies.
CHECK_TIDY = for module in $(1); do (cd "$$module" && $(GO) mod tidy -diff) || { echo "$$module: run go mod tidy there" >&2; exit 1; }; done
### modules: check that go.mod and go.sum of our modules are tidy, and test the benchmark driver
modules:
	@$(call CHECK_TIDY,$(OURS))
	cd test/bench && $(GO) test -vet off -count 1 ./...

# go list -export compiles, and links nothing.
### precompile: fill the build cache for test-kafka-quick, lint and lint-scripts
precompile:
	@set -eu; for module in test/e2e/browser test/deploy test/bench; do \
		$(GO) list -C "$$module" -export -test ./... >/dev/null; \
	done
	@$(MAKE) -s kafka-clients $(LINT) $(SCRIPT_TOOLS)/installed

$(LINT): tools/lint/go.mod tools/lint/go.sum
	cd tools/lint && $(GO) build -buildvcs=false -o $(TOOLS)/ tool
	@touch $@
