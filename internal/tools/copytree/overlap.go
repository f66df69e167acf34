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

// overlapCheck returns a function that refuses a file below src if the copy would overwrite it or
// would be created inside it. A destination that cannot be read is left for the copy to report.
func (c *Copier) overlapCheck(src Path) func(Path, fs.FileInfo) error {
	dst := c.destination(src)
	existing, existingErr := c.stat(dst)
	parent, parentErr := dst.tree.Stat(path.Dir(dst.name))
	return func(s Path, fi fs.FileInfo) error {
		switch {
		case existingErr == nil && s.name == src.name && sameFile(fi, existing):
			return sameFileError(src, dst)
		case parentErr == nil && fi.IsDir() && sameFile(fi, parent):
			return ashlar.E("cp", ashlar.Invalid, src.text, errors.New("cannot copy a directory into itself"))
		}
		return nil
	}
}
