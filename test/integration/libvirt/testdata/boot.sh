#!/bin/bash -e
# Usage: boot.sh NAME ROOT
#
# Starts systemd in the directory ROOT. It runs as the first process of new namespaces. The settings of the
# kernel are read-only, and the boot ID is new, as after a real boot.
hostname "$1"
mount --rbind "$2" "$2"
cd "$2"
mount -t proc proc proc
mount -o bind,ro proc/sys proc/sys
mount -t sysfs -o ro sys sys
mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs -o mode=755 dev dev
cp -a /dev/{null,zero,full,random,urandom,tty,fuse} dev
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=666,mode=620,gid=5 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
cat /proc/sys/kernel/random/uuid >dev/boot_id
mount --bind dev/boot_id proc/sys/kernel/random/boot_id
mkdir -p old
pivot_root . old
cd /
hash -r
umount -l old
mount --make-rshared /
exec env -i container=other /usr/lib/systemd/systemd
