.PHONY: test-deploy test-nomad

# This is a separate module because its dependencies (Kubernetes, Helm) are large.
### test-deploy: check the files in deploy for Kubernetes, Helm, Nomad and Grafana, against their libraries and our programs
test-deploy:
	cd test/deploy && $(TEST) -p 2 $(TEST_FLAGS) ./...

### test-nomad: validate the Nomad jobs, and follow docs/ops/nomad.md on a real Nomad; needs micromamba, Debian, root and cgroup v1
test-nomad:
	test/deploy/nomad/cluster/install.sh $(TOOLS)/nomad
	LOGD_TEST_NOMAD_TOOLS=$(TOOLS)/nomad $(SYSTEM_SUITE) $(TEST_FLAGS)
