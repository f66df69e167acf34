//go:build !linux && !darwin

package copytree

import "io/fs"

// localStat knows no file identity or owner here.
func localStat(fi fs.FileInfo) stat { return stat{uid: -1, gid: -1, atime: fi.ModTime()} }
