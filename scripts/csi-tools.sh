#!/usr/bin/env bash
# Builds csi-sanity and the Kubernetes sidecars that test/integration/kubernetes/tools/go.mod lists, and prints
# their directory. Its subdirectory crd has the resource definitions for volume snapshots.
# The directory is built once, in about ten minutes, and again when that go.mod changes.
#
# The directory is kept in ASHLAR_CACHE, or otherwise in ~/.cache/ashlar.
set -euo pipefail
cd "$(dirname "$0")/../test/integration/kubernetes/tools"

cache=${ASHLAR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ashlar}
dir=$cache/csi-tools-$(sha256sum <go.mod | cut -c1-16)
mkdir -p "$cache"
exec 9>"$cache/csi-tools.lock"
flock 9
if [ ! -d "$dir" ]; then
	echo "csi-tools: building csi-sanity and the sidecars in $dir" >&2
	find "$cache" -maxdepth 1 -type d -name 'csi-tools-*' -mtime +7 -exec rm -rf {} +
	tmp=$(mktemp -d "$cache/building.XXXXXX")
	trap 'rm -rf "$tmp"' EXIT
	# Unoptimised code compiles faster. The standard library is already in the build cache.
	CGO_ENABLED=0 GOGC=400 go build -trimpath -gcflags='all=-N -l -dwarf=false' -gcflags=std= -ldflags='-s -w' -o "$tmp/out/" tool
	client=$(go list -m -f '{{.Dir}}' github.com/kubernetes-csi/external-snapshotter/client/v8)
	install -D -m 644 -t "$tmp/out/crd" "$client"/config/crd/*snapshot.storage.k8s.io_*.yaml
	mv "$tmp/out" "$dir"
fi
touch "$dir"
echo "$dir"
