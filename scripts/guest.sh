#!/usr/bin/env bash
# Builds the machine that test/integration/guests boots, from Debian's packages: its kernel,
# and the programs of a server that uses disks over iSCSI, and files over NFS. Nothing is installed
# on this machine. It is built once, in half a minute, and again when this script
# or test/integration/guests/machine changes. Prints its directory:
#
#   kernel  unpacked, which an emulated processor would take a second for
#   initrd  what reaches the root
#   root    an ext4 image that guests only read, any number of them at once
#
# With the argument "newer" it is a client of NFS from Debian 13, whose kernel has NFS over TLS,
# with the suite nfstest. With the argument "kubernetes" it has what a kubelet needs.
#
# ASHLAR_CACHE is where it is kept, otherwise ~/.cache/ashlar.
set -euo pipefail
cd "$(dirname "$0")/.."

packages=(linux-image-amd64 busybox-static bash coreutils util-linux mount procps kmod udev iproute2
	open-iscsi multipath-tools kpartx sg3-utils ocfs2-tools lvm2 e2fsprogs xfsprogs fio
	corosync dlm-controld gfs2-utils attr systemd
	nfs-common rpcbind netbase nfs-kernel-server acl nfs4-acl-tools ctdb git make tcc libc6-dev postgresql krb5-kdc krb5-admin-server
	cryptsetup-bin clevis-systemd tang mdadm btrfs-progs grep sed)

# Dependencies that only maintainers' scripts need, which never run here, or programs that no test runs.
unneeded='^(dash|perl|libperl|lib[a-z-]+-perl|python3|libpython3|initramfs-tools|klibc-utils|libklibc|debconf|dpkg|linux-base|linux-image-amd64|media-types|ucf|sensible-utils|adduser|passwd|apparmor|xsltproc|libxslt|libllvm|libz3|locales|samba|sudo|postgresql-(client-)?common)'

# Kernel modules, to which those come that they need. The first ones are loaded
# before there is a root.
first=(virtio_pci virtio_blk crc32c_generic ext4 overlay)
modules=("${first[@]}" virtio_net virtio_console virtio_rng configfs
	iscsi_tcp sd_mod sg xfs crc32c_intel
	dm_multipath dm_service_time dm_round_robin scsi_dh_alua
	ocfs2 ocfs2_stack_o2cb ocfs2_dlmfs gfs2 dlm fuse autofs4 nfsv3 nfsv4 nfsd loop macvlan
	rpcsec_gss_krb5 cts cbc ecb
	dm_crypt xts aesni_intel algif_skcipher raid1 btrfs)

release=bookworm variant=${1:-} newer=
if [ "$variant" = kubernetes ]; then
	packages=(linux-image-amd64 busybox-static bash coreutils util-linux mount procps kmod udev iproute2 systemd grep sed
		open-iscsi netbase containerd containernetworking-plugins iptables)
	modules+=(bridge veth nft_compat nft_chain_nat xt_nat xt_tcpudp xt_MASQUERADE)
elif [ "$variant" = newer ]; then
	release=trixie newer=yes
	packages=(linux-image-amd64 busybox-static bash coreutils util-linux mount kmod udev iproute2
		nfs-common netbase ktls-utils krb5-kdc krb5-admin-server rpcbind nfstest python3 tcpdump)
	unneeded=${unneeded/python3|libpython3|/}
	modules+=(tls gcm ctr ghash_generic sha512_generic)
fi

cache=${ASHLAR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ashlar}
dir=$cache/guest-$variant$(cat scripts/guest.sh test/integration/guests/machine/* | sha256sum | cut -c1-16)
mkdir -p "$cache"
exec 9>"$cache/guest.lock"
flock 9
if [ -e "$dir/root" ]; then
	touch "$dir"
	echo "$dir"
	exit 0
fi
echo "guest: building the virtual machine for test/integration/guests in $dir" >&2
find "$cache" -maxdepth 1 -name 'guest-*' -mtime +7 -exec rm -rf {} +

tmp=$(mktemp -d "$cache/building.XXXXXX")
trap 'rm -rf "$tmp"' EXIT
root=$tmp/tree
mkdir -p "$tmp"/{debs/partial,out,initrd/{bin,modules,proc,dev,low,over,root}} "$root"/usr/{bin,sbin,lib,lib64}

# 1. Packages with all they depend on, as for an empty system.
apt=(apt-get -y -qq --no-install-recommends --download-only -o Dir::State::status=/dev/null -o "Dir::Cache::archives=$tmp/debs"
	-o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= -o Debug::NoLocking=1 -o APT::Sandbox::User=root install "${packages[@]}")
fetch() {
	if [ "$(. /etc/os-release && echo "$ID")" = debian ]; then
		local from=()
		if [ "$newer" ]; then # by lists of its own, from where this machine has its packages
			mkdir -p "$tmp/lists/partial"
			apt-get indextargets --format "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] \$(REPO_URI) $release main" \
				'Label: Debian' | sed -n 1p >"$tmp/sources.list"
			from=(-o "Dir::Etc::SourceList=$tmp/sources.list" -o Dir::Etc::SourceParts=/dev/null -o "Dir::State::Lists=$tmp/lists" -o "Dir::Cache=$tmp")
		fi
		"${apt[@]}" "${from[@]}" || { apt-get "${from[@]}" update -qq && "${apt[@]}" "${from[@]}"; }
	else # Ubuntu's apt, say, does not know them
		debootstrap --download-only --variant=minbase --include="$(IFS=, && echo "${packages[*]}")" "$release" "$tmp/debian" &&
			mv "$tmp"/debian/var/cache/apt/archives/*.deb "$tmp/debs/"
	fi
}
fetch >"$tmp/log" 2>&1 || {
	cat "$tmp/log" >&2
	exit 1
}

# 2. One tree, where /bin and /usr/bin are the same.
for d in bin sbin lib lib64; do ln -s "usr/$d" "$root/$d"; done
for deb in "$tmp"/debs/*.deb; do
	[[ ${deb##*/} =~ $unneeded ]] && continue
	shared='./usr/share/*'
	[[ ${deb##*/} =~ ^(postgresql|git_) ]] && shared='./usr/share/[dlm]*' # they need theirs, but for doc, locale and man
	dpkg-deb --fsys-tarfile "$deb" | tar -x -C "$root" --keep-directory-symlink --no-same-owner \
		--exclude="$shared" --exclude='./usr/lib/postgresql/*/bitcode' --exclude='./usr/lib/*/gconv' --exclude='./lib/udev/hwdb.d'
done
kernel=$(ls "$root/lib/modules")

# 3. Of the kernel's modules, those above.
inside() { # a program of the tree, on this machine
	"$root/lib64/ld-linux-x86-64.so.2" --argv0 "$1" --library-path "$root/usr/lib/x86_64-linux-gnu" "$root/usr/bin/$2" "${@:3}"
}
inside depmod kmod -b "$root" "$kernel"
cd "$root/lib/modules/$kernel"
needs() { # the files of modules, what they depend on before them
	for m; do
		grep -E "/${m//_/[-_]}\.ko(\.[a-z]+)?:" modules.dep | tr -d : | tr ' ' '\n' | tac || true # it is built in
	done | awk '!seen[$0]++'
}
needs "${modules[@]}" | sort >"$tmp/keep"
for m in $(needs "${first[@]}"); do
	cp "$m" "$tmp/initrd/modules/"
	echo "${m##*/}" >>"$tmp/initrd/modules/order"
done
find kernel -name '*.ko*' | sort | comm -23 - "$tmp/keep" | xargs rm -f
inside depmod kmod -b "$root" "$kernel"
cd - >/dev/null

# 4. What is ours, and what maintainers' scripts would have made.
mkdir -p "$root"/{proc,sys,dev,run,tmp,root,mnt,var/lock,var/lib/iscsi,var/lib/nfs/{sm,sm.bak,v4recovery},usr/share/zoneinfo,etc/iscsi,etc/multipath,etc/ocfs2}
install -m 755 test/integration/guests/machine/init "$root/sbin/init"
install -m 755 test/integration/guests/machine/first "$tmp/initrd/init"
cp "$root/bin/busybox" "$tmp/initrd/bin/"
printf '%s::%s:/bin/bash\n' root:x:0:0 /root _rpc:x:100:65534 / postgres:x:101:65534 /tmp nobody:x:65534:65534 / >"$root/etc/passwd"
touch "$root"/var/lib/nfs/{etab,rmtab}
ln -s ../run "$root/var/run"
ln -s tcc "$root/usr/bin/cc" # gcc takes an emulated processor seconds for a file
[ "$variant" ] || ln -sr "$root"/usr/lib/postgresql/*/bin/* "$root/usr/bin/"
# A rule of udev that names a group which is not there is left out.
sed -n 's/.*GROUP="\([a-z]*\)".*/\1/p' "$root"/lib/udev/rules.d/*.rules | sort -u | grep -vx root |
	awk 'BEGIN {print "root:x:0:"} {print $1 ":x:" NR ":"}' >"$root/etc/group"
echo '127.0.0.1 localhost' >"$root/etc/hosts"
ln -sf /proc/self/mounts "$root/etc/mtab"
# Of systemd's units those run that it has by itself, but for what needs D-Bus, and ours.
echo 0123456789abcdef0123456789abcdef >"$root/etc/machine-id" # without it all units are enabled
units=$root/etc/systemd/system
mkdir -p "$units/multi-user.target.wants"
ln -s /dev/null "$units/systemd-logind.service"
ln -s /lib/systemd/system/remote-fs.target "$units/multi-user.target.wants/"
for unit in test/integration/guests/machine/*.service; do
	install -m 644 "$unit" "$units/"
	ln -s "../${unit##*/}" "$units/multi-user.target.wants/"
done
[ -e "$root/bin/sh" ] || ln -s bash "$root/bin/sh"
mkdir "$root/usr/lib/busybox" # has what no package brought: grep, sed, hostname
for tool in $("$root/bin/busybox" --list); do ln -s /bin/busybox "$root/usr/lib/busybox/$tool"; done

# 5. The three files.
packed=$root/boot/vmlinuz-$kernel
if [ "$newer" ]; then # it is packed otherwise
	cp "$packed" "$tmp/out/kernel"
else
	at=$(LC_ALL=C grep -abo -m 1 -P '\xfd7zXZ\x00' "$packed" | head -1 | cut -d: -f1)
	xz -dc --single-stream < <(tail -c +$((at + 1)) "$packed") >"$tmp/out/kernel" # it stops before the end
fi
rm -rf "$root/boot"
(cd "$tmp/initrd" && find . | cpio -o -H newc --quiet) >"$tmp/out/initrd"
mib=$(($(du -sm --apparent-size "$root" | cut -f1) * 5 / 4 + 32))
mke2fs -q -t ext4 -O ^has_journal,^metadata_csum -m 0 -E root_owner=0:0 -d "$root" "$tmp/out/root" "${mib}M" >/dev/null
mv "$tmp/out" "$dir"
echo "$dir"
