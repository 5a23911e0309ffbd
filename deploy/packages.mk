# Builds the images, the Debian packages and the archives.

IMAGE        ?= logd:dev
CLIENT_IMAGE ?= logd-client:dev
REVISION      = $(or $(if $(GIT),$(shell git rev-parse HEAD)),unknown)

.PHONY: images deb dist dist-check

# A container runs Linux on any system, so the images get programs of their own. deploy/docker/up uses those of build.
## images: build the docker images logd:dev, with both programs, and logd-client:dev (IMAGE, CLIENT_IMAGE)
images: build
	GOOS=linux $(BUILD_PROGRAMS) -o $(BIN)/image/ ./cmd/... ./examples/client
	docker build $(IMAGE_FLAGS) --build-arg VERSION=$(VERSION) --build-arg REVISION=$(REVISION) --target logd -t $(IMAGE) -f deploy/docker/Dockerfile .
	docker build $(IMAGE_FLAGS) --target client -t $(CLIENT_IMAGE) -f deploy/docker/Dockerfile .

# The tag v1.2.3 gives version 1.2.3. An untagged commit sorts between the releases
# around it. The same commit always gives identical packages.
DEB_ARCH    ?= $(shell $(GO) env GOARCH)
DEB_VERSION ?= $(shell sh internal/process/version/version.sh deb '$(VERSION)' '$(DEB_DATE)')
DEB_EPOCH   := $(or $(if $(GIT),$(shell git log -1 --format=%ct)),1)
DEB_DATE     = $(shell date -u -d @$(DEB_EPOCH) +%Y%m%d%H%M%S)
## deb: build the Debian packages bin/deb/logd_*.deb and logproxy_*.deb (DEB_VERSION)
deb: build $(TOOLS)/deb.stamp
	@rm -rf $(BIN)/deb && mkdir -p $(BIN)/deb
	@gzip -9nc CHANGELOG.md >$(BIN)/deb/CHANGELOG.md.gz
	@set -eu; for package in logd logproxy; do \
		gzip -9nc deploy/deb/$$package.8 >$(BIN)/deb/$$package.8.gz; \
		printf '%s (%s) unstable; urgency=medium\n\n  * CHANGELOG.md.gz lists the changes.\n\n -- The logd authors <maintainers@logd.invalid>  %s\n' \
			$$package '$(DEB_VERSION)' "$$(LC_ALL=C date -u -R -d @$(DEB_EPOCH))" | gzip -9n >$(BIN)/deb/$$package.changelog.gz; \
		DEB_ARCH=$(DEB_ARCH) DEB_VERSION='$(DEB_VERSION)' SOURCE_DATE_EPOCH=$(DEB_EPOCH) \
			$(TOOLS)/nfpm package -f deploy/deb/$$package.yaml -p deb -t $(BIN)/deb/; \
	done

# GOOS and GOARCH are cleared because tools/dist itself runs on this machine.
DIST_PLATFORMS ?= darwin/amd64 darwin/arm64 linux/amd64 linux/arm64
## dist: write archives for Linux and macOS, and their checksums, to bin/dist (DIST_PLATFORMS)
dist:
	@rm -rf $(BIN)/dist
	GOOS= GOARCH= $(GO) run -buildvcs=false ./tools/dist -go $(GO) -version '$(VERSION)' -buildvcs $(if $(GIT),auto,false) \
		-time $(DEB_EPOCH) -out $(BIN)/dist $(DIST_PLATFORMS)

### dist-check: run make dist in two clones of HEAD, compare the archives, and check their contents
dist-check:
	GO=$(GO) tools/dist/check.sh '$(VERSION)' $(DIST_PLATFORMS)
