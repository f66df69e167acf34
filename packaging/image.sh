#!/usr/bin/env bash
# Writes a container image with a binary and the public root certificates: packaging/image.sh BINARY DIR [TREE CONFIG].
# DIR is an OCI image layout (github.com/opencontainers/image-spec, image-layout.md), which
# skopeo, podman and ctr take: skopeo copy oci:DIR docker-daemon:ashlar:latest
# TREE is a directory of further files. CONFIG replaces the JSON fields that make the image run a node.
# CA_BUNDLE names another file of root certificates, in PEM format.
set -euo pipefail
binary=$1 dir=$2 tree=${3:-}
node='"Cmd":["serve"],"ExposedPorts":{"9500/tcp":{},"3260/tcp":{},"9425/tcp":{}}'
fields=${4:-$node}
time=$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y-%m-%dT%H:%M:%SZ)
rm -rf "$dir"
mkdir -p "$dir/blobs/sha256"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

sum() { sha256sum "$1" | cut -d' ' -f1; }

# blob MEDIATYPE FILE moves a file to its place and prints its descriptor.
blob() {
	local digest size
	digest=$(sum "$2") size=$(stat -c %s "$2")
	mv "$2" "$dir/blobs/sha256/$digest"
	printf '"mediaType":"%s","digest":"sha256:%s","size":%d' "$1" "$digest" "$size"
}

# roots prints the root certificates. Debian's Mozilla set comes first, because it has no private CA of the build machine.
roots() {
	local LC_ALL=C mozilla=/usr/share/ca-certificates/mozilla
	if [ -n "${CA_BUNDLE:-}" ]; then
		cat "$CA_BUNDLE"
	elif [ -d $mozilla ]; then
		awk 1 $mozilla/*.crt
	else
		echo "image.sh: cannot find the root certificates: install the package ca-certificates, or set CA_BUNDLE to a PEM file" >&2
		return 1
	fi
}

[ -z "$tree" ] || cp -a "$tree" "$work/root"
roots >"$work/roots"
install -D -m 644 "$work/roots" "$work/root/etc/ssl/certs/ca-certificates.crt"
install -D -m 755 "$binary" "$work/root/usr/bin/ashlar"
install -d -m 1777 "$work/root/tmp" # a backup restore keeps its index there
LC_ALL=C ls "$work/root" | tar --create --file "$work/layer" --directory "$work/root" --format=ustar --sort=name --mtime="@$SOURCE_DATE_EPOCH" \
	--owner=0 --group=0 --numeric-owner --files-from=-
diff=$(sum "$work/layer")
gzip -n "$work/layer"
layer=$(blob application/vnd.oci.image.layer.v1.tar+gzip "$work/layer.gz")

cat >"$work/config" <<END
{"created":"$time","architecture":"$ARCH","os":"linux",
"config":{"Entrypoint":["/usr/bin/ashlar"],$fields,
"Labels":{"org.opencontainers.image.version":"$VERSION","org.opencontainers.image.licenses":"Apache-2.0"}},
"rootfs":{"type":"layers","diff_ids":["sha256:$diff"]}}
END
config=$(blob application/vnd.oci.image.config.v1+json "$work/config")

cat >"$work/manifest" <<END
{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","config":{$config},"layers":[{$layer}]}
END
manifest=$(blob application/vnd.oci.image.manifest.v1+json "$work/manifest")

echo '{"imageLayoutVersion":"1.0.0"}' >"$dir/oci-layout"
cat >"$dir/index.json" <<END
{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[{$manifest,
"platform":{"architecture":"$ARCH","os":"linux"},"annotations":{"org.opencontainers.image.ref.name":"latest"}}]}
END
