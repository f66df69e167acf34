//go:build !linux

package storecheck

import "io/fs"

// inodeOf returns 0, which stands for an unknown inode.
func inodeOf(fs.FileInfo) uint64 { return 0 }
