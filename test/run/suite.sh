#!/bin/sh
# Runs the tests that call suite.Join(t, "<name>"), in all modules, one package after the other:
#
#   suite.sh <name> [<flag of go test>...]
# shellcheck disable=SC2086 # the lists of files and packages are split into words
set -euf
cd "$(dirname "$0")/../.."
root=$PWD name=$1
shift
call="suite.Join(t, \"$name\")"

files=$(grep -rlF --include='*_test.go' --exclude-dir=bin --exclude-dir=.git --exclude-dir=suite "$call" .) || {
	echo "no test calls $call" >&2
	exit 1
}
tests=$(awk -F '[ (]' -v call="$call" '/^func / { name = $2 } index($0, call) { print name }' $files | sort -u | paste -sd '|' -)

status=0
for folder in $(echo "$files" | sed 's|/[^/]*$||' | sort -u); do
	(cd "$folder" && "$root/test/run/gotest.sh" -count 1 -run "^($tests)\$" . "$@") || status=1
done
exit $status
