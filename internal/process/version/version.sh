#!/bin/sh
# Prints versions for make. Run it in the root of the source.
#
#   version.sh                         the version of the source, by the rules of version.go
#   version.sh deb <version> <time>    that version for Debian; the time of the commit is YYYYMMDDhhmmss
set -eu
number=$(sed -n 's/^const Number = "\(.*\)"$/\1/p' internal/process/version/version.go)

# An unpacked archive may lie inside the checkout of another project, whose commit must not be used.
commit=
if [ -e .git ]; then
	commit=$(git rev-parse --verify -q HEAD 2>/dev/null) || commit=
fi

source_version() {
	if [ -z "$commit" ]; then
		echo "$number+unknown"
	elif [ -n "$(git --no-optional-locks status --porcelain)" ]; then
		printf '%s+%.8s.dirty\n' "$number" "$commit"
	else
		tag=$(git tag --points-at HEAD --sort=-version:refname --list 'v[0-9]*' | head -n 1)
		echo "${tag:-$(printf '%s+%.8s' "$number" "$commit")}"
	fi
}

# Debian sorts 0.5.0~… before 0.5.0, and 0.5.0+… after it. So an untagged commit gets "~" until its number is tagged,
# and "+" from then on. The time orders the untagged commits.
debian_version() {
	case $1 in
	"$number"+*) build=${1#*+} ;;
	v*)
		echo "${1#v}"
		return
		;;
	*) build=$1 ;;
	esac
	separator='~'
	if [ -n "$commit" ] && [ -n "$(git tag --merged HEAD --list "$number")" ]; then
		separator=+
	fi
	echo "${number#v}$separator$2.$build"
}

if [ "${1:-}" = deb ]; then
	debian_version "$2" "$3" | tr - + # to Debian, a hyphen begins the package's own revision
else
	source_version
fi
