DELETIONS_FROM  ?= 1
DELETIONS_SEEDS ?= 200

.PHONY: test-deletions

### test-deletions: change all settings at random, and check each deletion against a model (DELETIONS_FROM=1 DELETIONS_SEEDS=200)
test-deletions:
	LOGD_SUITE=heavy $(GO) test -v -vet off -count 1 -timeout 350m ./cmd/internal/deletions -from $(DELETIONS_FROM) -seeds $(DELETIONS_SEEDS)
