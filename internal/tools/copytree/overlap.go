package copytree

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"

	"github.com/ashlarfs/ashlar"
)

// sameFile reports whether two descriptions are of one file. A local path can reach a file of a
// volume through a mount. The mount shows the file's inode number and change time, and a copy
// cannot have both.
func sameFile(a, b fs.FileInfo) bool {
	_, aInVolume := a.Sys().(*ashlar.Attr)
	_, bInVolume := b.Sys().(*ashlar.Attr)
	if !aInVolume && !bInVolume {
		return os.SameFile(a, b)
	}
	sa, sb := statOf(a), statOf(b)
	return sa.id.inode == sb.id.inode && (aInVolume == bInVolume || sa.ctime.Equal(sb.ctime))
}

func sameFileError(src, dst Path) error {
	return ashlar.E("cp", ashlar.Invalid, "", fmt.Errorf("%s and %s are the same file", src.text, dst.text))
}

// checkOverlap refuses to copy a source onto itself, or a directory into itself.
func (c *Copier) checkOverlap(src Path) error {
	fi, err := c.stat(src)
	if err != nil {
		return err
	}
	dst := c.destination(src)
	if existing, err := c.stat(dst); err == nil && sameFile(fi, existing) {
		return sameFileError(src, dst)
	}
	if !fi.IsDir() {
		return nil
	}
	parent, err := dst.tree.Stat(path.Dir(dst.name))
	if err != nil {
		return nil // the copy reports it
	}
	for _, dir := range c.dirs[statOf(parent).id.inode] {
		if sameFile(dir, parent) {
			return ashlar.E("cp", ashlar.Invalid, src.text, errors.New("cannot copy a directory into itself"))
		}
	}
	return nil
}
