#!/usr/bin/env bash
# Checks make dist for HEAD: two clones give the same archives, each archive has the programs of its platform and the
# licences, and this machine's programs run. make reproducible checks that the build cache changes no program.
#
#   check.sh <version> <system>/<architecture>...
set -euo pipefail
version=$1 platforms=("${@:2}") go=${GO:-go}

die() {
	printf 'dist-check: %s\n' "$*" >&2
	exit 1
}

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# build <folder> <umask> <time zone>
build() (
	umask "$2"
	git clone -q . "$1"
	TZ=$3 make -s -C "$1" dist VERSION="$version" DIST_PLATFORMS="${platforms[*]}" >/dev/null
)
build "$tmp/one" 022 UTC
build "$tmp/another/place" 077 Asia/Tokyo
diff -r "$tmp/one/bin/dist" "$tmp/another/place/bin/dist" || die "two clones gave different archives"

native=$("$go" env GOHOSTOS)/$("$go" env GOHOSTARCH)
cd "$tmp/one/bin/dist"
if command -v sha256sum >/dev/null; then
	sha256sum -c SHA256SUMS
else
	shasum -a 256 -c SHA256SUMS
fi

for platform in "${platforms[@]}"; do
	name=logd_${version#v}_${platform/\//_}
	grep -qF "  $name.tar.gz" SHA256SUMS || die "SHA256SUMS lacks $name.tar.gz"
	tar -xzf "$name.tar.gz"
	cmp "$name/LICENSE" ../../LICENSE
	for program in logd logproxy; do
		info=$("$go" version -m "$name/$program")
		[[ $info == *"GOOS=${platform%/*}"* && $info == *"GOARCH=${platform#*/}"* ]] || die "$name/$program is not built for $platform"
		while read -r module; do
			grep -qF "======== $module: " "$name/THIRD_PARTY_NOTICES.txt" || die "the notices of $name lack $module"
		done < <(awk '$1 == "dep" { print $2 "@" $3 }' <<<"$info")
		if [[ $platform == "$native" ]]; then
			shown=$("$name/$program" version)
			[[ $shown == "$program $version "* ]] || die "$program shows \"$shown\" instead of $version"
			echo "$shown"
		fi
	done
done
