#!/usr/bin/env bash
# image.sh ARCHIVE FOLDER COMMAND TAG...   writes an image with FOLDER's static programs in /usr/local/bin, without Docker.
# COMMAND is a JSON array.
set -euo pipefail
archive=$1 folder=$2 command=$3
tags=$(printf '"%s",' "${@:4}")
case $(uname -m) in
x86_64) architecture=amd64 ;;
aarch64) architecture=arm64 ;;
*) architecture=$(uname -m) ;;
esac
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT

mkdir -p "$work/root/usr/local/bin"
cp -P "$folder"/* "$work/root/usr/local/bin"
chmod -R a+rX "$work/root"
tar -C "$work/root" -cf "$work/layer.tar" usr
cat >"$work/config.json" <<END
{"architecture": "$architecture", "os": "linux",
 "config": {"User": "65532:65532", "Env": ["PATH=/usr/local/bin"], "Cmd": $command},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <"$work/layer.tar" | cut -c-64)"]}}
END
printf '[{"Config": "config.json", "RepoTags": [%s], "Layers": ["layer.tar"]}]' "${tags%,}" >"$work/manifest.json"
tar -C "$work" -cf "$archive" manifest.json config.json layer.tar
