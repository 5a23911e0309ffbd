#!/bin/sh
# Tests the packages that have changed since they last passed:
#
#   changed.sh '<package>...' [<flag of go test>...]
#
# go test repeats a package if its binary has changed, or a file or a variable that its tests read. It does not see the source
# of the programs that tests build. So the packages whose tests link gobuild always run. suite_test.go in
# internal/testutil/suite checks that no others build programs.
# shellcheck disable=SC2086 # the lists of packages are split into words
set -euf
go=${GO:-go}
all=$("$go" list $1)
shift
builders=$("$go" list -test -f '{{.ImportPath}} {{.Deps}}' $all | sed -n 's|^\([^ ]*\)\.test .*/testutil/gobuild.*|\1|p')
others=$(echo "$all" | grep -vxF "${builders:-none}") || true

# Most tests mainly wait, so more of them run at once than two cores would suggest.
run() { "$(dirname "$0")/gotest.sh" -p "${TEST_P:-4}" -parallel 8 "$@"; }
status=0
[ -z "$others" ] || run "$@" $others || status=1
[ -z "$builders" ] || run -count 1 "$@" $builders || status=1
exit $status
