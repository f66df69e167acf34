//go:build linux || darwin

package copytree

import "golang.org/x/sys/unix"

func (localTree) hasXattrs(name string) bool {
	size, err := unix.Listxattr(name, nil)
	return err == nil && size > 0
}
