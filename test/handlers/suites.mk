# The handlers' suite and benchmark, and the rules that install their libraries.

HANDLER_TOOLS := $(TOOLS)/_handlers
HANDLERS      := $(addprefix $(HANDLER_TOOLS)/,stubs/generated node/handler.mjs)

.PHONY: test-handlers bench-handlers

### test-handlers: run stock handlers in Python, Node and Go behind deliver blocks, under kills; needs Python and npm
test-handlers: $(HANDLERS)
	$(SUITE) -v $(TEST_FLAGS) -libraries $(HANDLER_TOOLS)

### bench-handlers: measure a deliver block beside a worker of the Go client (BENCH=Deliver/grpc, TEST_FLAGS)
bench-handlers:
	$(GO) test -vet off -timeout $(TEST_TIMEOUT) -run '^$$' -bench '$(BENCH)' -benchtime 3x $(TEST_FLAGS) ./test/handlers

$(HANDLER_TOOLS)/python/installed: test/handlers/python/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install -q --disable-pip-version-check -r $<
	@touch $@

$(HANDLER_TOOLS)/stubs/generated: $(HANDLER_TOOLS)/python/installed $(wildcard pkg/api/log/v1/*.proto)
	rm -rf $(@D) && mkdir -p $(@D)
	$(<D)/bin/python -m grpc_tools.protoc -I pkg/api --python_out $(@D) --pyi_out $(@D) --grpc_python_out $(@D) $(filter %.proto,$^)
	@touch $(@D)/log/py.typed # mypy then uses the stubs without checking them
	@touch $@

# Node looks for packages beside the script.
$(HANDLER_TOOLS)/node/handler.mjs: $(addprefix test/handlers/node/,handler.mjs package.json package-lock.json)
	mkdir -p $(@D) && cp $(filter %.json,$^) $(@D)
	cd $(@D) && npm ci --ignore-scripts --no-audit --no-fund
	cp $< $@
