package copytree

import (
	"errors"
	"io/fs"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// walk calls visit for a source and for everything below it.
func (c *Copier) walk(s Path, visit func(Path, fs.FileInfo) error) error {
	fi, err := c.stat(s)
	if err != nil {
		return err
	}
	if err := visit(s, fi); err != nil || !fi.IsDir() {
		return err
	}
	ds, err := s.tree.ReadDir(s.name)
	if err != nil {
		return err
	}
	for _, d := range ds {
		if err := c.walk(s.join(d.Name()), visit); err != nil {
			return err
		}
	}
	return nil
}

// measure records the files to copy and adds up their sizes. It refuses a directory unless the copy is
// recursive, and a source that overlaps its destination.
func (c *Copier) measure(src Path) error {
	checkOverlap := c.overlapCheck(src)
	return c.walk(src, func(s Path, fi fs.FileInfo) error {
		if fi.IsDir() && !c.o.Recursive && !c.o.Archive {
			return cmderr.Hintf(ashlar.E("cp", ashlar.IsDir, s.text, nil), "to copy a directory and its contents, use `ashlar fs cp -r`")
		}
		if fi.Mode().IsRegular() {
			c.total += uint64(fi.Size())
		}
		if c.o.Archive && c.lossy == "" && c.losesMetadata(s, fi) {
			c.lossy = s.text
		}
		c.left[statOf(fi).id] = true
		return checkOverlap(s, fi)
	})
}

// losesMetadata reports whether a file is a hard link to a measured file, or has extended attributes.
// ACLs are stored as extended attributes.
func (c *Copier) losesMetadata(s Path, fi fs.FileInfo) bool {
	if id := statOf(fi).id; !fi.IsDir() && id != (fileID{}) && c.left[id] {
		return true
	}
	return fi.Mode()&fs.ModeSymlink == 0 && s.tree.hasXattrs(s.name)
}

// checkComplete fails if a file that was measured and not copied is still in the source. Such a file
// has moved into a directory that was already copied. The other files that are left were deleted.
func (c *Copier) checkComplete(src Path) error {
	if len(c.left) == 0 {
		return nil
	}
	return c.walk(src, func(s Path, fi fs.FileInfo) error {
		if !c.left[statOf(fi).id] {
			return nil
		}
		err := ashlar.E("cp", ashlar.Busy, s.text, errors.New("another process moved the file to this path during the copy, so the file was not copied"))
		return cmderr.Hintf(err, "run the command again, or create a snapshot with `ashlar fs snapshot` and copy that")
	})
}
