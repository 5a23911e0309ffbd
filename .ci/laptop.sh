#!/usr/bin/env bash
# Runs a command under the conditions of a Mac, as far as Linux can imitate them:
#
#   - The user is not root, and has no capabilities.
#   - 127.0.0.1 is the only address. There is no 127.0.0.2, no ::1, and no route to another machine.
#   - The temporary directory has a long path with a symbolic link in it.
#   - A process may open 256 files, and can raise that limit to 10,240.
#
#   go mod download && .ci/laptop.sh make test
#
# It needs unshare, ip, and a kernel that allows user namespaces, but not root. The command can read and write the
# caller's files, since its user is the caller under another id.
set -euo pipefail

die() {
	printf 'laptop: %s\n' "$*" >&2
	exit 1
}

case ${1:-} in
'') die "usage: .ci/laptop.sh <command>..." ;;
--as-root-of-the-network)
	ip link set lo up
	ip address flush dev lo
	ip address add 127.0.0.1/32 dev lo
	exec unshare --map-user=1000 --map-group=1000 "$BASH" "$0" --as-user "${@:2}"
	;;
--as-user)
	((EUID != 0)) || die "the user is still root"
	[[ $(ip route get 127.0.0.2 2>&1) != *local* ]] || die "127.0.0.2 still exists"
	ulimit -Sn 256
	(($(ulimit -Hn) <= 10240)) || ulimit -Hn 10240
	exec "${@:2}"
	;;
esac

# On macOS, TMPDIR has 49 bytes and a socket's path 103. Linux allows 4 more for the socket, so TMPDIR gets 53.
tmp=$(mktemp -d /tmp/laptop.XXXXXX)
trap 'rm -rf "$tmp"' EXIT
mkdir "$tmp/private"
ln -s private "$tmp/a-link-as-long-as-the-path-on-mac"
export TMPDIR=$tmp/a-link-as-long-as-the-path-on-mac/
unshare --map-root-user --net "$BASH" "$0" --as-root-of-the-network "$@"
