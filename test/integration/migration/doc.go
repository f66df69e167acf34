// Package migration tests attached images with real QEMU: live migration, fencing, and changes under a
// running guest. A host is a directory of attachments.
//
// The guest is the boot sector in testdata/guest.s, so it needs neither KVM nor an operating system.
// The tests need root and the packages of `scripts/deps.sh migration`.
package migration
