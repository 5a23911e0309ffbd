#!/usr/bin/env bash
# Builds the benchmark's worker with the Go client of a release, from v0.4.0 on. Run it in the repository's root:
#
#   oldworker.sh <number, tag or commit> <folder for bench-worker>
set -euo pipefail
release=$1 go=${GO:-go}
mkdir -p "$2"
folder=$(cd "$2" && pwd)

source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
test/promises/source.sh "$release" "$source" >/dev/null
rm -rf "$source/test/bench/worker" "$source/test/bench/internal"
cp -R test/bench/worker test/bench/internal "$source/test/bench/"
"$go" build -C "$source/test/bench" -buildvcs=false -ldflags '-s -w' -o "$folder/bench-worker" ./worker
