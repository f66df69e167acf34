//go:build !portable

package localread

import (
	"os"

	"golang.org/x/sys/unix"
)

// createPage returns an empty anonymous file.
func createPage() (*os.File, error) {
	fd, err := unix.MemfdCreate(pageName, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), "localread"), nil
}

// mapPage maps a file as shared memory.
func mapPage(f *os.File, writable bool) (page, error) {
	prot := unix.PROT_READ
	if writable {
		prot |= unix.PROT_WRITE
	}
	p, err := unix.Mmap(int(f.Fd()), 0, pageSize, prot, unix.MAP_SHARED)
	return p, os.NewSyscallError("mmap", err)
}

func (p page) unmap() error { return unix.Munmap(p) }
