IDENTITY_TOOLS := $(TOOLS)/identity

.PHONY: test-identity

### test-identity: follow docs/ops/identity.md with real issuers and clients; needs micromamba, npm, jq and chromium
test-identity: $(addprefix $(KAFKA_TOOLS)/,java-4/Driver.class python/installed admin/jars)
test-identity: build old $(addprefix $(IDENTITY_TOOLS)/,provider/provider.mjs conda/installed)
	LOGD_TEST_IDENTITY_TOOLS=$(IDENTITY_TOOLS) $(SYSTEM_SUITE) $(TEST_FLAGS)

# Node looks for packages beside the script.
$(IDENTITY_TOOLS)/provider/provider.mjs: $(addprefix test/identity/provider/,provider.mjs package.json package-lock.json)
	mkdir -p $(@D) && cp $(filter %.json,$^) $(@D)
	cd $(@D) && npm ci --ignore-scripts --no-audit --no-fund
	cp $< $@

$(IDENTITY_TOOLS)/conda/installed:
	micromamba create -y -q -p $(@D) -c conda-forge oauth2-proxy=7.15 kubernetes-server=1.34 kubernetes-client=1.34 etcd
	@touch $@
