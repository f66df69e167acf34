#!/usr/bin/env bash
# Usage: packaging/build.sh BINARY DIR
#
# Builds deb and rpm packages and a container image of BINARY, for its CPU architecture, in DIR.
# Manual pages and shell completion come from bin/ashlar, which must run on this machine.
# VERSION overrides the version that scripts/version.sh prints.
set -euo pipefail
binary=$(realpath "$1")
mkdir -p "$2"
dist=$(realpath "$2")
cd "$(dirname "$0")/.."

. packaging/metadata.sh "$binary"
(cd packaging && go build -o ../bin/nfpm github.com/goreleaser/nfpm/v2/cmd/nfpm)

parts=$(mktemp -d)
trap 'rm -rf "$parts"' EXIT
cp -r packaging/* LICENSE "$parts"
packaging/manual.sh "$parts/manual"
install -m 755 "$binary" "$parts/ashlar"
bin/ashlar man "$parts/man" >/dev/null
gzip -n9 "$parts"/man/*
bin/ashlar monitoring print rules >"$parts/ashlar-rules.yml"
bin/ashlar monitoring print grafana >"$parts/grafana.json"
for shell in bash zsh fish; do
	bin/ashlar completion $shell >"$parts/completion.$shell"
done

rm -f "$dist"/ashlar{,-compat,-smb,-proxmox}[-_][0-9]*.{deb,rpm}
for package in ashlar ashlar-compat ashlar-smb ashlar-proxmox; do
	for format in deb rpm; do
		[ $package.$format != ashlar-proxmox.rpm ] || continue
		(cd "$parts" && "$OLDPWD/bin/nfpm" package -f $package.yaml -p $format -t "$dist") >/dev/null
	done
done
packaging/image.sh "$binary" "$dist/image"
(cd "$dist" && sha256sum ./*.deb ./*.rpm >SHA256SUMS)
