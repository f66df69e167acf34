#!/usr/bin/env bash
# Usage: packaging/csi/build.sh BINARY DIR
#
# Writes the container image of the CSI driver to DIR/csi-image, and its Helm chart to DIR/csi-chart.
# The image's file system tools come from this machine's release of Debian or Ubuntu. The script does not need root.
# VERSION overrides the version that scripts/version.sh prints.
set -euo pipefail
binary=$(realpath "$1")
mkdir -p "$2"
dist=$(realpath "$2")
cd "$(dirname "$0")/../.."
umask 022
. packaging/metadata.sh "$binary"

packages=(base-files dash mount util-linux e2fsprogs xfsprogs nfs-common netbase)
# Only installation scripts, services and programs that the driver does not run need these dependencies.
omitted=(adduser awk debconf debianutils dmsetup dpkg init-system-helpers keyutils libicu72 libldap-2.5-0
	libpam-modules libpam-runtime lsb-base python3 rpcbind ucf)

if ! command -v apt-get >/dev/null; then
	echo "cannot build the CSI image without apt-get: run this command on Debian or Ubuntu, or in a container of either" >&2
	exit 1
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
mkdir -p "$work"/{lists,archives}/partial "$root"/usr/{bin,sbin,lib,lib64} "$root/var/lib/dpkg/status.d"

# apt resolves the dependencies for a system that has only the omitted packages.
printf 'Package: %s\nStatus: install ok installed\nArchitecture: all\nMulti-Arch: allowed\nVersion: 99:0\n\n' "${omitted[@]}" >"$work/status"
apt=(apt-get -qq -o "APT::Architecture=$ARCH" -o "APT::Architectures=$ARCH" -o Acquire::Languages=none -o Debug::NoLocking=1
	-o "APT::Sandbox::User=$(id -un)" -o "Dir::State=$work" -o "Dir::State::status=$work/status" -o "Dir::Cache=$work")
"${apt[@]}" update --error-on=any
"${apt[@]}" install --download-only --no-install-recommends "${packages[@]}"

ln -s usr/{bin,sbin,lib,lib64} "$root"
for deb in "$work"/archives/*.deb; do
	dpkg-deb --fsys-tarfile "$deb" | tar -x -C "$root" --keep-directory-symlink --no-same-owner --no-same-permissions \
		--exclude=./usr/share/{man,info,locale} --exclude='./usr/share/doc/*.gz' --exclude='./usr/lib/*/gconv'
	dpkg-deb --field "$deb" >"$root/var/lib/dpkg/status.d/$(dpkg-deb --field "$deb" Package)" # for vulnerability scanners
done
ln -sf /proc/self/mounts "$root/etc/mtab" # e2fsck and resize2fs look for mounts here
# nsenter also searches this path for the host's iscsiadm, which Talos has in /usr/local and NixOS in /run.
path=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/run/current-system/sw/bin
packaging/image.sh "$binary" "$dist/csi-image" "$root" '"Cmd":["csi","--help"],"Env":["PATH='$path'"]'

rm -rf "$dist/csi-chart"
cp -r packaging/csi/chart "$dist/csi-chart"
sed -i -E "s/^(version|appVersion): .*/\1: $VERSION/" "$dist/csi-chart/Chart.yaml"
