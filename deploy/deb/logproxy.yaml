# The Debian package of logproxy, for nfpm: make deb.
name: logproxy
arch: ${DEB_ARCH}
platform: linux
version: ${DEB_VERSION}
version_schema: none
section: database
priority: optional
maintainer: The logd authors <maintainers@logd.invalid>
homepage: https://github.com/logd-io/logd
license: Apache-2.0
description: |-
  local proxy for a logd cluster
  logproxy runs beside a program, speaks plain gRPC on localhost, and hides
  the cluster: it finds the leader for produces, spreads reads over the
  followers, and turns a failover into a pause.
depends: [adduser]
umask: 0o022
deb:
  compression: gzip
scripts:
  postinstall: deploy/deb/logproxy.postinst
  preremove: deploy/deb/logproxy.prerm
  postremove: deploy/deb/logproxy.postrm
contents:
  - { src: bin/logproxy, dst: /usr/bin/logproxy, file_info: { mode: 0755 } }
  - { src: deploy/systemd/logproxy.service, dst: /usr/lib/systemd/system/logproxy.service, file_info: { mode: 0644 } }
  - { src: deploy/deb/logproxy.hcl, dst: /etc/logproxy/logproxy.hcl, type: "config|noreplace", file_info: { mode: 0644 } }
  - { dst: /etc/logproxy/tls, type: dir, file_info: { mode: 0750 } }
  - { src: deploy/deb/logproxy.README.Debian, dst: /usr/share/doc/logproxy/README.Debian, file_info: { mode: 0644 } }
  - { src: deploy/deb/copyright, dst: /usr/share/doc/logproxy/copyright, file_info: { mode: 0644 } }
  - { src: docs/dependencies.md, dst: /usr/share/doc/logproxy/dependencies.md, file_info: { mode: 0644 } }
  - { src: bin/deb/CHANGELOG.md.gz, dst: /usr/share/doc/logproxy/CHANGELOG.md.gz, file_info: { mode: 0644 } }
  - { src: bin/deb/logproxy.changelog.gz, dst: /usr/share/doc/logproxy/changelog.gz, file_info: { mode: 0644 } }
  - { src: deploy/deb/logproxy.bash-completion, dst: /usr/share/bash-completion/completions/logproxy, file_info: { mode: 0644 } }
  - { src: bin/deb/logproxy.8.gz, dst: /usr/share/man/man8/logproxy.8.gz, file_info: { mode: 0644 } }
