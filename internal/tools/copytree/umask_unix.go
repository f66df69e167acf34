//go:build unix

package copytree

import (
	"io/fs"
	"syscall"
)

// umask can be read only by setting it. A file that is created in between is private.
func (localTree) umask() fs.FileMode {
	mask := syscall.Umask(0o077)
	syscall.Umask(mask)
	return fs.FileMode(mask)
}
