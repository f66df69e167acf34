#!/usr/bin/env bash
# Installs the Debian 13 hypervisor that test/integration/libvirt boots, and prints its directory. It needs root.
exec "$(dirname "$0")/debian.sh" libvirt trixie systemd-sysv dbus udev kmod iproute2 procps fuse3 apparmor \
	libvirt-daemon-system libvirt-clients qemu-system-x86 qemu-utils openssh-server netcat-openbsd
