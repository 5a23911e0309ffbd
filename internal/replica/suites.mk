# The simulation runs for SIM_SEEDS seeds, for SIM_HOURS virtual hours, for SIM_FOR real seconds, or for the one seed SIM_SEED.
SIM_HOURS  ?= $(if $(SIM_SEED)$(SIM_SEEDS)$(SIM_FOR),,5)
SIM_TRACES ?= $(BIN)/sim-traces

.PHONY: test-sim test-salvage

### test-sim: simulate replication in virtual time and check every step (SIM_FROM=700 SIM_SEEDS=300, SIM_HOURS, SIM_FOR, SIM_SEED)
test-sim:
	$(GO) test -c -o $(BIN)/sim.test ./internal/replica/sim
	@cd internal/replica/sim && SIM_HOURS=$(SIM_HOURS) SIM_FOR=$(SIM_FOR) SIM_FROM=$(SIM_FROM) SIM_SEED=$(SIM_SEED) SIM_SEEDS=$(SIM_SEEDS) \
		SIM_TRACES=$(abspath $(SIM_TRACES)) $(BIN)/sim.test -test.run '^TestSim$$' -test.timeout 0

### test-salvage: corrupt each entry of a single server's log, and check what logd recover saves
test-salvage:
	SALVAGE_SEED=0 $(TEST) -run '^TestSalvageSweep' ./internal/replica/offline
