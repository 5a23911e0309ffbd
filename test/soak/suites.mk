SOAK ?= 10m

.PHONY: test-soak test-soak-storage

### test-soak: run real processes under load, with hostile clients, kills and drains, for SOAK=10m (SOAK_FLAGS)
test-soak: build
	$(GO) run -buildvcs=false ./test/soak -bin $(BIN) -for $(SOAK) $(SOAK_FLAGS)

### test-soak-storage: compare every retained record after deletions, kills, corrupt packs and full disks, for SOAK=10m (SOAK_FLAGS)
test-soak-storage: build
	$(GO) run -buildvcs=false ./test/soak/storage -bin $(BIN) -for $(SOAK) $(SOAK_FLAGS)
