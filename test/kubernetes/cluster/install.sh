#!/usr/bin/env bash
# install.sh FOLDER   puts the programs that up.sh needs into FOLDER/bin, and the CNI plugins into FOLDER/cni.
# It only unpacks Debian's packages, so no service starts.
set -euo pipefail
folder=$(realpath -m "${1:?usage: install.sh FOLDER}")
[ ! -e "$folder/cni" ] || exit 0 # the last step makes it

for program in micromamba apt-get; do
	if ! command -v $program >/dev/null; then
		echo "install.sh: $program is missing; install it, or name a cluster in LOGD_TEST_KUBECONFIG" >&2
		exit 2
	fi
done
micromamba create -y -q -p "$folder/conda" -c conda-forge kubernetes-{server,node,client}=1.34 kubernetes-helm=4 etcd coredns

mkdir -p "$folder"/{bin,debian}
cd "$folder/debian"
download() { apt-get -q -o APT::Sandbox::User="" download containerd runc containernetworking-plugins busybox-static; }
if ! download; then
	apt-get -q update
	download
fi
for package in ./*.deb; do
	dpkg-deb -x "$package" .
	rm "$package"
done
ln -sf -t "$folder/bin" "$folder"/conda/bin/{kube*,helm,etcd,coredns}
find "$PWD" -type f -path "$PWD/*bin/*" -exec ln -sf -t "$folder/bin" {} +
ln -s debian/usr/lib/cni "$folder/cni"
