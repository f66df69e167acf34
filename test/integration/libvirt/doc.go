// Package libvirt tests Ashlar on a hypervisor, with the systemd, libvirt and QEMU of Debian 13.
//
// Each host is a container that boots the system of scripts/libvirt.sh. AppArmor needs a kernel of its
// own, so that test runs the same system in a virtual machine.
package libvirt
