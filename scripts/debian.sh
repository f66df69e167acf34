#!/usr/bin/env bash
# Installs a minimal Debian system with the given packages in a directory, and prints that directory.
# It needs root. The directory is built once, in a few minutes, and again when the arguments or this script change.
#
#   scripts/debian.sh NAME SUITE PACKAGE...
#
# SUITE is a release, such as trixie, or its backports, such as trixie-backports.
# The directory is kept in ASHLAR_CACHE, or otherwise in ~/.cache/ashlar.
set -euo pipefail
cd "$(dirname "$0")/.."

name=$1 suite=$2 release=${2%-backports} packages=("${@:3}")

cache=${ASHLAR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ashlar}
dir=$cache/$name-$suite-$(echo "${packages[*]}" | cat scripts/debian.sh - | sha256sum | cut -c1-16)
mkdir -p "$cache"
exec 9>"$cache/$name-$suite.lock"
flock 9
if [ -d "$dir" ]; then
	touch "$dir"
	echo "$dir"
	exit 0
fi
echo "$name: installing Debian $suite in $dir" >&2
find "$cache" -maxdepth 1 -type d -name "$name-*" -mtime +7 -exec rm -rf --one-file-system {} +

tmp=$(mktemp -d "$cache/building.XXXXXX")
trap 'rm -rf --one-file-system "$tmp"' EXIT
root=$tmp/root

# A Debian machine names its mirror. On other machines, debootstrap uses its default.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)

# The mount namespace keeps debootstrap's mounts out of this machine's mount table.
install_system() {
	unshare --mount debootstrap --variant=minbase "$release" "$root" ${mirror:+"$mirror"} || return
	[ "$suite" = "$release" ] || sed -i "p; s/ $release / $suite /" "$root/etc/apt/sources.list"
	printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d" # start no service
	chmod +x "$root/usr/sbin/policy-rc.d"
	chroot "$root" apt-get update -qq || return
	DEBIAN_FRONTEND=noninteractive LC_ALL=C chroot "$root" apt-get install -y -qq --no-install-recommends \
		-o Dpkg::Options::=--force-unsafe-io -t "$suite" "${packages[@]}" || return
	chroot "$root" apt-get clean
}
install_system >"$tmp/log" 2>&1 || {
	cat "$tmp/log" >&2
	exit 1
}
mv "$root" "$dir"
echo "$dir"
