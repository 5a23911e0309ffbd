#!/bin/bash
# Unpacks Debian's Ceph into a directory, with the libraries that this machine lacks. It installs nothing, so no service starts.
set -euo pipefail

target=${1:?usage: unpack-ceph.sh DIRECTORY}
packages=(radosgw ceph-mon ceph-osd ceph-base ceph-common librados2 python3-rados python3-ceph-argparse)
downloads=$(mktemp -d)
trap 'rm -rf "$downloads"' EXIT

apt-get install --simulate --reinstall --no-install-recommends "${packages[@]}" |
  awk '/^Inst/ { print $2 }' |
  (cd "$downloads" && xargs apt-get download)
mkdir -p "$target"
for package in "$downloads"/*.deb; do
  dpkg --extract "$package" "$target"
done
