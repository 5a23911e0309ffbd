.PHONY: test-crash test-planted

### test-crash: check every state that a crash can leave (two million) against a model (CRASH_FLAGS="-seed 1")
test-crash:
	$(GO) run -buildvcs=false ./test/crash $(CRASH_FLAGS)
	LOGD_FULL=1 $(TEST) -run '^TestPacks|^TestAPurge' ./test/crash

### test-planted: build the code with deliberate bugs, and show that a test catches each (PLANTED selects by name)
test-planted:
	$(TEST) -run TestPlantedBugs ./test/crash
	$(GO) run -buildvcs=false ./test/crash/planted $(PLANTED)
