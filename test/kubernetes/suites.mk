.PHONY: test-kubernetes

### test-kubernetes: follow docs/ops/kubernetes.md on throw-away clusters, which need root, or on that of LOGD_TEST_KUBECONFIG
test-kubernetes: TEST_TIMEOUT = 110m
test-kubernetes:
	$(if $(LOGD_TEST_KUBECONFIG),,test/kubernetes/cluster/install.sh $(TOOLS)/kubernetes)
	PATH="$(TOOLS)/kubernetes/bin:$$PATH" CNI=$(TOOLS)/kubernetes/cni $(SYSTEM_SUITE) -parallel 2 $(TEST_FLAGS)
