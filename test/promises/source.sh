#!/usr/bin/env bash
# Copies the source of a release into an empty folder, ready to build. Prints the further build tag that it needs, if any:
#
#   source.sh <number, tag or commit> <folder>
set -euo pipefail
release=$1 folder=$2 go=${GO:-go}

# The table of releases gives their commits, so a clone needs no tags.
commit=$(awk -v number="$release" '$2 == number && $4 ~ /^[0-9a-f]+$/ && length($4) >= 7 { print $4 }' "$(dirname "$0")/../../docs/ops/upgrade.md")
commit=${commit:-$release}

if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
	echo "this clone lacks $release: fetch the full history, or set OLD to another commit" >&2
	exit 1
fi
git archive "$commit" | tar -x -C "$folder"
cd "$folder"

# v0.1.0 and v0.2.0 pin raft v1.8.0, and are built with v1.7.3. That has all that they need except one setting, which they
# leave off. It requires an older go-metrics, and therefore an older serf and memberlist. The build tag makes all three
# report their metrics to that module. go mod edit downloads nothing, while go get would first load the pinned versions.
if grep -q 'github.com/hashicorp/raft v1\.8\.0' go.mod; then
	export GOWORK=off
	"$go" mod edit -require=github.com/hashicorp/{raft@v1.7.3,serf@v0.10.4,memberlist@v0.6.0,go-metrics@v0.6.0}
	sed -i.orig '/c\.RestoreCommittedLogs = false/d' pkg/replica/settings.go
	"$go" list -mod=mod -buildvcs=false -tags hashicorpmetrics -deps ./cmd/... >/dev/null # completes go.sum
	echo hashicorpmetrics
fi
