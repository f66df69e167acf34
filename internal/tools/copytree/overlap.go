package copytree

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// sameFile reports whether two descriptions, of files in the trees of two paths, are of one file. A
// local path can reach a file of a volume through a mount. The mount shows the file's inode number
// and change time, and a copy cannot have both.
func sameFile(pathA, pathB Path, a, b fs.FileInfo) bool {
	_, aInVolume := a.Sys().(*ashlar.Attr)
	_, bInVolume := b.Sys().(*ashlar.Attr)
	sa, sb := statOf(a), statOf(b)
	switch {
	case !aInVolume && !bInVolume:
		return os.SameFile(a, b)
	case aInVolume && bInVolume:
		return sa.id == sb.id
	case bInVolume:
		return sameFile(pathB, pathA, b, a)
	}
	return sa.ctime.Equal(sb.ctime) && mayShow(pathA.tree, ashlar.Inode(sa.id.inode), sb.id.inode)
}

// mayShow reports whether a mount of a volume may show an inode under a number. In doubt it says
// yes, because copying a file onto itself would destroy it.
func mayShow(volume tree, ino ashlar.Inode, shown uint64) bool {
	fi, err := volume.Stat(".")
	if err != nil {
		return true
	}
	root := ashlar.Inode(statOf(fi).id.inode)
	return shown == uint64(ino) || shown == file.Numbering{Root: root, Compact: true}.Show(ino) || shown == file.Numbering{Root: root, Fold: true}.Show(ino)
}

func sameFileError(src, dst Path) error {
	return ashlar.E("cp", ashlar.Invalid, "", fmt.Errorf("%s and %s are the same file", src.text, dst.text))
}

// checkDistinct refuses two sources whose copies would have the same name, unless they are directories, which are merged.
func (c *Copier) checkDistinct(from []Path) error {
	first := map[string]Path{}
	for _, src := range from {
		if fi, err := c.stat(src); err != nil || fi.IsDir() { // measure reports the error
			continue
		}
		dst := c.destination(src)
		if other, ok := first[dst.name]; ok && other.text != src.text {
			return cmderr.Usagef("cannot copy both %s and %s to %s; copy them separately, under different names", other.text, src.text, dst.text)
		}
		first[dst.name] = src
	}
	return nil
}

// overlapCheck returns a function that refuses a file below src if the copy would overwrite it or
// would be created inside it. A destination that cannot be read is left for the copy to report.
func (c *Copier) overlapCheck(src Path) func(Path, fs.FileInfo) error {
	dst := c.destination(src)
	existing, existingErr := c.stat(dst)
	parent, parentErr := dst.tree.Stat(path.Dir(dst.name))
	return func(s Path, fi fs.FileInfo) error {
		switch {
		case existingErr == nil && s.name == src.name && sameFile(s, dst, fi, existing):
			return sameFileError(src, dst)
		case parentErr == nil && fi.IsDir() && sameFile(s, dst, fi, parent):
			return ashlar.E("cp", ashlar.Invalid, src.text, errors.New("cannot copy a directory into itself"))
		}
		return nil
	}
}
