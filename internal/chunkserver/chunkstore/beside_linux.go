package chunkstore

import "golang.org/x/sys/unix"

// identityOf returns the device and inode numbers of an open file.
func identityOf(fd int) (device, node uint64, ok bool) {
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil {
		return 0, 0, false
	}
	return uint64(st.Dev), st.Ino, true //nolint:unconvert // Dev is narrower on some architectures
}
