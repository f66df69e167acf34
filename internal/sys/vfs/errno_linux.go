package vfs

import "syscall"

// These errors exist only on Linux.
func init() {
	meanings[syscall.EUCLEAN] = Failed   // EFSCORRUPTED of ext4, XFS and btrfs
	meanings[syscall.EREMOTEIO] = Failed // BLK_STS_TARGET
}
