#!/usr/bin/env bash
# Installs what building, testing and mounting need from the system: fuse3
# (fusermount3), ip and iptables for faults in network namespaces, Samba and
# CTDB (whose services are masked if they are new here), clients of NBD, libiscsi's tools and QEMU's for iSCSI, the file systems that
# test/harness/device makes, and git and make where they are missing. It does nothing, at once, when all of it is there.
#
#   scripts/deps.sh          what CI and most stages need
#   scripts/deps.sh guests   also what test/integration/guests needs: an emulator, and what
#                            scripts/guest.sh builds its machine with
#   scripts/deps.sh applications  also the programs that test/integration/applications runs, of which
#                            none is started
#   scripts/deps.sh tutorials  also PostgreSQL and the AWS CLI, which test/integration/tutorials runs
#   scripts/deps.sh migration  also QEMU and an assembler, for test/integration/migration
#   scripts/deps.sh domain   also winbind and a domain controller, for the stage smb-long
#   scripts/deps.sh packages  also the tools of the stage packages
#   scripts/deps.sh peers    also what make bench, bench-iscsi, bench-nfs and bench-backup compare with
#                            (MooseFS 3, GlusterFS, tgt, NFS-Ganesha, restic); on a machine with systemd, stop and
#                            mask their services afterwards: the benchmark runs
#                            its own
#   scripts/deps.sh ceph     also Ceph, which bench-images and bench-tier compare with. No stage installs it.
#   scripts/deps.sh s3       also the S3 clients that test/integration/s3 runs. With micromamba, it installs
#                            current versions from conda-forge in ~/.cache/ashlar, or in ASHLAR_CACHE. Otherwise
#                            it installs Debian's versions, which lack OpenTofu and DuckDB.
#   scripts/deps.sh s3-peers  also MinIO and SeaweedFS for the stages bench-s3 and backup-peers. This needs micromamba.
#   scripts/deps.sh kubernetes  also etcd, the Kubernetes control plane, the kubelet and Helm. This needs micromamba.
set -euo pipefail

# conda NAME PACKAGE... installs conda-forge packages in the directory NAME of the cache. It fails without micromamba.
conda() (
	cache=${ASHLAR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ashlar}
	dir=$cache/$1
	shift
	mkdir -p "$cache"
	exec 9>"$dir.lock"
	flock 9
	[ "$(cat "$dir/installed" 2>/dev/null)" != "$*" ] || exit 0
	command -v micromamba >/dev/null || exit 1
	echo "deps: installing $* in $dir"
	rm -rf "$dir"
	micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge "$@" >/dev/null || exit
	echo "$*" >"$dir/installed"
)

need=()
unpack=() # PACKAGE:PROGRAM: programs of packages that are services, without the service
masked=() # services of packages that are needed whole
case ${1:-} in
"") ;;
guests)
	command -v qemu-system-x86_64 >/dev/null || need+=(qemu-system-x86)
	[ -e /usr/share/perl5/JSON.pm ] || need+=(libjson-perl) # for the Proxmox plugin
	command -v cpio >/dev/null || need+=(cpio)
	command -v xz >/dev/null || need+=(xz-utils)
	command -v mke2fs >/dev/null || need+=(e2fsprogs)
	;;
migration)
	command -v qemu-system-x86_64 >/dev/null || need+=(qemu-system-x86)
	command -v as >/dev/null || need+=(binutils)
	;;
applications)
	compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || need+=(postgresql)
	command -v mariadbd >/dev/null || need+=(mariadb-server-core)
	command -v mariadb >/dev/null || need+=(mariadb-client-core)
	command -v cc >/dev/null || need+=(gcc libc6-dev)
	command -v ccache >/dev/null || need+=(ccache)
	command -v npm >/dev/null || need+=(npm)
	;;
tutorials)
	compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || need+=(postgresql)
	[ -x /usr/bin/aws ] || need+=(awscli)
	;;
domain)
	[ -x /usr/sbin/winbindd ] || need+=(winbind) masked+=(winbind)
	compgen -G '/lib/*/libnss_winbind.so.2' >/dev/null || need+=(libnss-winbind)
	[ -d /usr/share/samba/setup ] || need+=(samba-ad-provision samba-dsdb-modules)
	;;
packages)
	command -v skopeo >/dev/null || need+=(skopeo)
	[ -d /usr/share/ca-certificates/mozilla ] || need+=(ca-certificates)
	command -v umoci >/dev/null || need+=(umoci)
	command -v rpm >/dev/null || need+=(rpm)
	;;
peers)
	command -v fio >/dev/null || need+=(fio)
	command -v restic >/dev/null || need+=(restic)
	command -v mfsmaster >/dev/null || need+=(moosefs-master moosefs-cli)
	command -v mfschunkserver >/dev/null || need+=(moosefs-chunkserver)
	command -v mfsmount >/dev/null || need+=(moosefs-client)
	command -v glusterd >/dev/null || need+=(glusterfs-server)
	command -v glusterfs >/dev/null || need+=(glusterfs-client)
	command -v ganesha.nfsd >/dev/null || need+=(nfs-ganesha nfs-ganesha-vfs)
	command -v tgtd >/dev/null || need+=(tgt)
	command -v cc >/dev/null || need+=(gcc libc6-dev)
	[ -e /usr/include/iscsi/iscsi.h ] || need+=(libiscsi-dev)
	[ -e /usr/include/libnbd.h ] || need+=(libnbd-dev)
	;;
ceph)
	command -v ceph-mon >/dev/null || need+=(ceph-mon)
	command -v ceph-osd >/dev/null || need+=(ceph-osd)
	;;
s3)
	if ! conda s3-clients 'awscli>=2' boto3 rclone s3cmd restic 'opentofu>=1.10' duckdb-cli duckdb-extension-httpfs; then
		echo "deps: the S3 clients are not installed from conda-forge, so the tests use Debian's older versions" >&2
		[ -x /usr/bin/aws ] || need+=(awscli)
		[ -d /usr/lib/python3/dist-packages/boto3 ] || need+=(python3-boto3)
		command -v rclone >/dev/null || need+=(rclone)
		command -v s3cmd >/dev/null || need+=(s3cmd)
		command -v restic >/dev/null || need+=(restic)
	fi
	;;
s3-peers)
	conda s3-peers minio-server seaweedfs ||
		echo "deps: cannot install MinIO and SeaweedFS from conda-forge. Install micromamba, or put minio and weed in PATH" >&2
	;;
kubernetes)
	conda kubernetes etcd kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 kubernetes-helm ||
		echo "deps: cannot install Kubernetes from conda-forge. Install micromamba, or put etcd, kube-apiserver, kube-controller-manager, kube-scheduler, kubelet, kubectl and helm in PATH" >&2
	command -v umoci >/dev/null || need+=(umoci)
	[ -d /usr/share/ca-certificates/mozilla ] || need+=(ca-certificates)
	;;
*)
	echo "deps: unknown package set $1. Use guests, applications, tutorials, domain, kubernetes, packages, peers, ceph, s3 or s3-peers" >&2
	exit 2
	;;
esac
command -v fusermount3 >/dev/null || need+=(fuse3)
command -v dig >/dev/null || need+=(bind9-dnsutils)
command -v ip >/dev/null || need+=(iproute2)
command -v iptables >/dev/null || need+=(iptables)
command -v iscsi-test-cu >/dev/null || need+=(libiscsi-bin)
command -v nfs-cp >/dev/null || need+=(libnfs-utils)
command -v rpcbind >/dev/null || need+=(rpcbind)
command -v qemu-img >/dev/null || need+=(qemu-utils)
command -v nbdcopy >/dev/null || need+=(libnbd-bin)
compgen -G '/usr/lib*/*/qemu/block-iscsi.so' >/dev/null || need+=(qemu-block-extra)
command -v strace >/dev/null || need+=(strace)
command -v mkfs.ext4 >/dev/null || need+=(e2fsprogs)
command -v mkfs.xfs >/dev/null || need+=(xfsprogs)
command -v mkfs.btrfs >/dev/null || need+=(btrfs-progs)
command -v prometheus >/dev/null || unpack+=(prometheus:usr/bin/prometheus)
command -v promtool >/dev/null || unpack+=("$(apt-cache show promtool 2>/dev/null | grep -q ^Package && echo promtool || echo prometheus):usr/bin/promtool") # later releases split it off
command -v nginx >/dev/null || need+=(libpcre2-8-0) unpack+=(nginx:usr/sbin/nginx)
command -v curl >/dev/null || need+=(curl)
command -v git >/dev/null || need+=(git)
command -v sqlite3 >/dev/null || need+=(sqlite3)
command -v rsync >/dev/null || need+=(rsync)
command -v setfattr >/dev/null || need+=(attr)
command -v setfacl >/dev/null || need+=(acl)
command -v chromium >/dev/null || command -v google-chrome >/dev/null || need+=(chromium)
command -v make >/dev/null || need+=(make)
[ -x /usr/sbin/ctdbd ] || need+=(ctdb) masked+=(ctdb)
[ -x /usr/sbin/smbd ] || need+=(samba python3-samba) masked+=(smbd nmbd samba-ad-dc)
compgen -G '/usr/lib*/*/samba/vfs/fruit.so' >/dev/null || need+=(samba-vfs-modules)
compgen -G '/usr/lib*/*/libnss_systemd.so.2' >/dev/null || need+=(libnss-systemd)
command -v smbclient >/dev/null || need+=(smbclient)
command -v debootstrap >/dev/null || need+=(debootstrap debian-archive-keyring) # for scripts/samba.sh
command -v smbtorture >/dev/null || need+=(samba-testsuite)
[ ${#need[@]} -eq 0 ] && [ ${#unpack[@]} -eq 0 ] && exit 0

if ! command -v apt-get >/dev/null; then
	echo "deps: cannot install packages without apt-get. Install the equivalents of these Debian packages: ${need[*]} ${unpack[*]}" >&2
	exit 1
fi
sudo=""
[ "$(id -u)" -eq 0 ] || sudo=sudo
export DEBIAN_FRONTEND=noninteractive
echo "deps: installing ${need[*]} ${unpack[*]}"
$sudo apt-get update -qq
conf=/etc/postgresql-common/createcluster.conf
if [[ " ${need[*]} " == *" postgresql "* ]] && [ ! -e $conf ]; then # no database of its own, which a service would run
	$sudo mkdir -p "${conf%/*}"
	echo "create_main_cluster = false" | $sudo tee $conf >/dev/null
fi
if [ ${#masked[@]} -gt 0 ] && [ -d /run/systemd/system ]; then
	$sudo systemctl mask "${masked[@]}"
fi
[ ${#need[@]} -eq 0 ] || $sudo apt-get install -y -qq --no-install-recommends "${need[@]}" >/dev/null
if [ ${#unpack[@]} -gt 0 ]; then
	tmp=$(mktemp -d)
	trap 'rm -rf "$tmp"' EXIT
	for of in "${unpack[@]}"; do
		(cd "$tmp" && apt-get download -qq "${of%%:*}" 2>/dev/null && dpkg-deb -x "${of%%:*}"_*.deb .)
		$sudo install -m 755 "$tmp/${of#*:}" /usr/local/bin/
	done
fi
