//go:build !linux && !darwin

package copytree

import "io/fs"

// localStat knows no file identity or owner here. So a local file that is moved during a copy goes unnoticed.
func localStat(fi fs.FileInfo) stat { return stat{uid: -1, gid: -1, atime: fi.ModTime()} }

func (localTree) hasXattrs(string) bool { return false }
