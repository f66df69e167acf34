#!/usr/bin/env bash
# Installs Debian 13 with Samba in a directory, and prints that directory. The tests in
# test/integration/smb use its /usr to run a newer Samba than this machine's. It needs root.
#
#   scripts/samba.sh            the Samba of Debian 13
#   scripts/samba.sh backports  the newest Samba that Debian 13's backports offer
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
exec scripts/debian.sh samba "$suite" "${packages[@]}"
