#!/bin/sh
# Runs go test with the given arguments. It leaves vet to make lint.
#
# If TEST_REPORTS names a folder, the run leaves its results there as JSON, for the report of .ci/run.
set -eu
if [ -z "${TEST_REPORTS:-}" ]; then
	exec "${GO:-go}" test -vet off "$@"
fi
exec "$(dirname "$0")/../../bin/tools/gotestsum" --format-hide-empty-pkg --jsonfile "$(mktemp "$TEST_REPORTS/XXXXXX")" -- -vet off "$@"
