#!/usr/bin/env bash
# Builds logd and logproxy of a source tree with a disk that can be slowed down:
#
#   slowdisk.sh <tree> <folder for the programs>
#
# Every sync of file data then takes SLOW_SYNC longer. The tree stays as it is: the change is
# an overlay of this build, so that it works for released sources too. Get those with test/promises/source.sh.
set -euo pipefail
tree=$(realpath "$1") out=$(realpath -m "$2")
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# The pause stands where the real sync blocks, so that Go's scheduler treats both alike.
# Some releases sync in internal/blocking, outside the scheduler.
if [[ -d $tree/internal/blocking ]]; then
	file=$tree/internal/blocking/call.go how=RawSyscall6
	# shellcheck disable=SC2016 # the dollar signs are sed's
	edit='s/^\texitsyscall()$/if trap == syscall.SYS_FDATASYNC { slowDown(nil) }; &/
		$a func init() { isNeeded = func() bool { return true } }'
else
	file=$tree/pkg/vfs/os_linux.go how=Syscall6
	edit='s/syscall.Fdatasync(int(f.Fd()))/slowDown(&)/'
fi
sed "$edit" "$file" >"$tmp/edited.go"
grep -q 'slowDown(' "$tmp/edited.go" || { echo "$edit changes nothing in $file" >&2; exit 1; }
folder=$(dirname "$file")
cat >"$tmp/slow.go" <<GO
package $(basename "$folder")

import (
	"os"
	"syscall"
	"time"
	"unsafe"
)

var (
	slower, _ = time.ParseDuration(os.Getenv("SLOW_SYNC"))
	pause     = syscall.NsecToTimespec(int64(slower))
)

// slowDown blocks its thread, as a disk does, and returns err.
//
//go:nosplit
func slowDown(err error) error {
	if slower > 0 {
		syscall.$how(syscall.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&pause)), 0, 0, 0, 0, 0)
	}
	return err
}
GO
cat >"$tmp/overlay.json" <<JSON
{"Replace": {"$file": "$tmp/edited.go", "$folder/slow.go": "$tmp/slow.go"}}
JSON
cd "$tree"
CGO_ENABLED=0 GOWORK=off go build -trimpath -buildvcs=false -tags grpcnotrace,hashicorpmetrics -ldflags '-s -w' -overlay "$tmp/overlay.json" -o "$out/" ./cmd/logd ./cmd/logproxy
