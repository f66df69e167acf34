// Package guests boots virtual machines with Debian's own kernel, for what only
// a real kernel can show: its iSCSI initiator, multipath, cluster file
// systems and NFS client.
//
// Emulation is all it needs: a machine is up in some five seconds, and
// any number of them share one image, which scripts/guest.sh builds.
//
// A test enters a network namespace of its own (Main), in which guests and the
// servers that it starts have addresses on one bridge; nothing of it is seen
// outside, and all of it ends with the test's process. It boots guests (Boot)
// and has them run commands (Guest.Run, Guest.Start). When it fails, it shows
// the end of their consoles.
package guests
