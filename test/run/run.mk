# How the suites run their tests, and the suites that span all packages.

# TEST runs go test without its cache.
TEST = $(CURDIR)/test/run/gotest.sh -count 1 -timeout $(TEST_TIMEOUT)
# In the recipe of test-<name>, SUITE runs the tests that call suite.Join(t, "<name>").
SUITE = $(CURDIR)/test/run/suite.sh $(@:test-%=%) -timeout $(TEST_TIMEOUT)

FUZZTIME ?= 30s

.PHONY: test-race test-fuzz

### test-race: run the tests of test-all, except the end-to-end ones, with the race detector; needs gcc (PKG)
test-race: TEST_TIMEOUT = 120m
test-race:
	CGO_ENABLED=1 LOGD_SUITE=heavy $(TEST) -race -p $(or $(TEST_P),3) -parallel 4 $(TEST_FLAGS) \
		$(or $(PKG),$$($(GO) list $(ALL) | grep -v '/test/e2e$$'))

### test-fuzz: run every fuzz target for FUZZTIME=30s (PKG)
test-fuzz:
	@set -eu; for pkg in $$($(GO) list $(or $(PKG),./...)); do \
		for target in $$($(GO) test -list '^Fuzz' $$pkg | grep '^Fuzz' || true); do \
			echo "==> $$pkg $$target"; \
			$(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) $$pkg; \
		done; \
	done
