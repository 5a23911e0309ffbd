SITE_TOOLS := $(TOOLS)/_site

.PHONY: site

# The site's links to source files lead below SOURCE_URL.
SOURCE_URL ?= https://github.com/logd-io/logd/blob/main
## site: build the manual as a site with search, in bin/site/html; needs Python (SOURCE_URL)
site: $(SITE_TOOLS)/installed
	@rm -rf $(BIN)/site
	$(SITE_TOOLS)/bin/python tools/site/prepare.py $(BIN)/site '$(SOURCE_URL)'
	$(SITE_TOOLS)/bin/zensical build --strict -f $(BIN)/site/zensical.toml
	@echo "To read it at http://127.0.0.1:8000, run: python3 -m http.server -b 127.0.0.1 -d bin/site/html"

$(SITE_TOOLS)/installed: tools/site/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install -q --no-compile --disable-pip-version-check -r $<
	@touch $@
