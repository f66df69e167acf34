#!/usr/bin/env bash
# Installs Debian 13 with Samba in a directory, and prints that directory. The tests in
# test/integration/smb use its /usr to run a newer Samba than this machine's. It needs root.
# The directory is built once, in about two minutes, and again when this script changes.
#
#   scripts/samba.sh            the Samba of Debian 13
#   scripts/samba.sh backports  the newest Samba that Debian 13's backports offer
#
# The directory is kept in ASHLAR_CACHE, or otherwise in ~/.cache/ashlar.
set -euo pipefail
cd "$(dirname "$0")/.."

release=trixie
packages=(samba ctdb smbclient samba-testsuite python3-samba winbind libnss-winbind samba-ad-dc samba-ad-provision
	iproute2 fuse3 attr acl procps)

case ${1:-} in
"") suite=$release ;;
backports) suite=$release-backports ;;
*)
	echo "samba: unknown argument $1. Use backports, or no argument" >&2
	exit 2
	;;
esac

cache=${ASHLAR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ashlar}
dir=$cache/samba-$suite-$(sha256sum <scripts/samba.sh | cut -c1-16)
mkdir -p "$cache"
exec 9>"$cache/samba-$suite.lock"
flock 9
if [ -d "$dir" ]; then
	touch "$dir"
	echo "$dir"
	exit 0
fi
echo "samba: installing Samba from Debian $suite in $dir" >&2
find "$cache" -maxdepth 1 -type d -name 'samba-*' -mtime +7 -exec rm -rf --one-file-system {} +

tmp=$(mktemp -d "$cache/building.XXXXXX")
trap 'rm -rf --one-file-system "$tmp"' EXIT
root=$tmp/root

# A Debian machine names its mirror. On other machines, debootstrap uses its default.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)

# The mount namespace keeps debootstrap's mounts out of this machine's mount table.
install_samba() {
	unshare --mount debootstrap --variant=minbase "$release" "$root" ${mirror:+"$mirror"} || return
	[ "$suite" = "$release" ] || sed -i "p; s/ $release / $suite /" "$root/etc/apt/sources.list"
	printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d" # start no service
	chmod +x "$root/usr/sbin/policy-rc.d"
	chroot "$root" apt-get update -qq || return
	DEBIAN_FRONTEND=noninteractive LC_ALL=C chroot "$root" apt-get install -y -qq --no-install-recommends \
		-o Dpkg::Options::=--force-unsafe-io -t "$suite" "${packages[@]}" || return
	chroot "$root" apt-get clean
}
install_samba >"$tmp/log" 2>&1 || {
	cat "$tmp/log" >&2
	exit 1
}
mv "$root" "$dir"
echo "$dir"
