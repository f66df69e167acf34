package copytree

import (
	"errors"
	"io/fs"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// place says where a destination is.
type place int

const (
	named               place = iota // the user has named it, or its directory
	inExistingDirectory              // an earlier copy may have left a link there
	inNewDirectory
)

// unshare removes a link at dst through which the copy of src would overwrite another file. Like cp(1), it
// follows a symbolic link that the user has named, such as /dev/stdout.
func (c *Copier) unshare(src, dst Path, fi fs.FileInfo, at place) (removed bool, _ error) {
	if oneFile := c.o == (Options{}) && len(c.from) == 1; oneFile {
		return false, nil
	}
	existing, err := dst.tree.Lstat(dst.name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	symbolic := at != named && existing.Mode()&fs.ModeSymlink != 0
	hard := fi.Mode().IsRegular() && existing.Mode().IsRegular() && statOf(existing).links > 1
	if !symbolic && !hard {
		return false, nil
	}
	if fi.IsDir() { // the link may lead to data that the user keeps elsewhere
		return false, cmderr.Hintf(ashlar.E("cp", ashlar.NotDir, dst.text, errors.New("cannot copy a directory onto a symbolic link")),
			"remove the link, or copy %s separately", src.text)
	}
	if target, err := dst.tree.Stat(dst.name); err == nil && sameFile(src, dst, fi, target) {
		return false, sameFileError(src, dst)
	}
	return true, dst.tree.Remove(dst.name)
}

func symlink(src, dst Path) error {
	target, err := src.tree.ReadLink(src.name)
	if err != nil {
		return err
	}
	if fi, err := dst.tree.Lstat(dst.name); err == nil && fi.Mode()&fs.ModeSymlink != 0 {
		if err := dst.tree.Remove(dst.name); err != nil {
			return err
		}
	}
	return dst.tree.Symlink(target, dst.name)
}

// linked creates dst as a hard link if src was already copied under another name, and reports whether it did.
func (c *Copier) linked(src, dst Path, fi fs.FileInfo) bool {
	st := statOf(fi)
	if st.links < 2 || fi.IsDir() {
		return false
	}
	first, ok := c.links[st.id]
	if !ok {
		c.links[st.id] = dst
		return false
	}
	if err := hardLink(src, first, dst, fi); err != nil {
		c.omitted.add("the hard link", dst, err)
		return false
	}
	if fi.Mode().IsRegular() {
		c.progress.Bytes(int(fi.Size()))
	}
	return true
}

// hardLink makes dst another name of first, which is a copy of src. It replaces an existing file.
func hardLink(src, first, dst Path, fi fs.FileInfo) error {
	if existing, err := dst.tree.Lstat(dst.name); err == nil && !existing.IsDir() {
		copied, err := first.tree.Lstat(first.name)
		switch {
		case err != nil || sameFile(first, dst, copied, existing):
			return err
		case sameFile(src, dst, fi, existing):
			return sameFileError(src, dst)
		}
		if err := dst.tree.Remove(dst.name); err != nil {
			return err
		}
	}
	return dst.tree.Link(first.name, dst.name)
}
