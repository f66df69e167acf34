// Package proxmox tests the storage plugin in packaging/proxmox with a real cluster and real QEMU.
//
// No part of Proxmox VE runs. The script testdata/call.pl stands in for the modules that the plugin
// uses. The tests call the plugin in the order in which pve-storage and qemu-server 9 do.
// The guests have no operating system, and QEMU's monitor issues their reads and writes.
package proxmox
