#!/usr/bin/env bash
# Usage: disk.sh GUEST TOOLS KUBELET
#
# Writes node.img, a node's /var/lib, with the kubelet and with all images in containerd's store. An emulated
# machine would take minutes to import them. Run it in new mount and PID namespaces, in a site's directory.
set -euo pipefail
guest=$1 tools=$2 kubelet=$3
mkdir -p build/{lib/node,guest,pod/bin,pod/etc}
install -t build/lib/node "$kubelet" "$(dirname "$0")"/{node.sh,kubelet.yaml,containerd.toml} kubeconfig
cp -r certs build/lib/node
cd build

mount -o ro,loop "$guest/root" guest
mount --bind . guest/mnt
mount --bind lib guest/var/lib
mount -t proc proc guest/proc
for dir in run tmp; do mount -t tmpfs tmpfs guest/$dir; done
mount --rbind /dev guest/dev
printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n' >import.toml
chroot guest containerd --config /mnt/import.toml >containerd.log 2>&1 &

import() { # LAYOUT NAME
	tar -C "$1" -c . | chroot guest ctr --connect-timeout 3m -n k8s.io images import --base-name "$2" -
}
build() { # NAME:TAG TREE ENTRYPOINT...
	local image=layout:${1##*:}
	umoci init --layout layout
	umoci new --image "$image"
	umoci insert --image "$image" "$2" /
	umoci config --image "$image" $(printf ' --config.entrypoint=%s' "${@:3}")
	umoci gc --layout layout
	import layout "${1%:*}"
	rm -r layout
}

import ../dist/csi-image registry.example.com/ashlar-csi
chroot guest ctr -n k8s.io images tag registry.example.com/ashlar-csi:{latest,1}
for image in $(grep -o 'registry.k8s.io/.*' ../dist/csi-chart/values.yaml); do
	program=$(basename "${image%:*}")
	install -D -t "$program" "$tools/$program"
	build "$image" "$program" "/$program"
done

# The image of the test's pods, and of every pod's sandbox, has a shell and an NFS client in user space.
cp guest/bin/busybox pod/bin
for program in $(pod/bin/busybox --list | grep -vx busybox); do ln -s busybox "pod/bin/$program"; done
cp --parents -L -t pod "$(command -v nfs-ls)" $(ldd "$(command -v nfs-ls)" | grep -o '/[^ ]*')
build registry.example.com/pod:1 pod /bin/sleep infinity

kill $!
wait
mke2fs -q -t ext4 -d lib ../node.img 8G
