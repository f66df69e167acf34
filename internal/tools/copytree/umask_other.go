//go:build !unix

package copytree

import "io/fs"

func (localTree) umask() fs.FileMode { return 0 }
