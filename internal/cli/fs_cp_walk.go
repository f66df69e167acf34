package cli

import (
	"errors"
	"io/fs"
	"syscall"

	"github.com/ashlarfs/ashlar"
)

// fileID identifies a file whatever its name is. Inode numbers are unique in a cluster, whose device is 0.
type fileID struct{ device, inode uint64 }

func idOf(fi fs.FileInfo) fileID {
	switch s := fi.Sys().(type) {
	case *ashlar.Attr:
		return fileID{inode: uint64(s.Inode)}
	case *syscall.Stat_t:
		return fileID{s.Dev, s.Ino}
	}
	return fileID{}
}

// walk calls visit for a source and for everything below it.
func (c *copier) walk(s spot, visit func(spot, fs.FileInfo) error) error {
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

// measure notes the files that are to be copied and their size. It refuses a directory without -r.
func (c *copier) measure(src spot) error {
	return c.walk(src, func(s spot, fi fs.FileInfo) error {
		if fi.IsDir() && !c.o.recursive && !c.o.archive {
			return hintf(ashlar.E("cp", ashlar.IsDir, s.text, nil), "copy it with all that is in it: ashlar fs cp -r")
		}
		if fi.Mode().IsRegular() {
			c.total += uint64(fi.Size())
		}
		c.left[idOf(fi)] = true
		return nil
	})
}

// checkComplete fails if a file that was measured and not copied is still in the source. Such a file
// has moved into a directory that was already copied. The other files that are left were deleted.
func (c *copier) checkComplete(src spot) error {
	if len(c.left) == 0 {
		return nil
	}
	return c.walk(src, func(s spot, fi fs.FileInfo) error {
		if !c.left[idOf(fi)] {
			return nil
		}
		err := ashlar.E("cp", ashlar.Busy, s.text, errors.New("it was moved there during the copy, and the copy lacks it"))
		return hintf(err, "run the command again, or copy a snapshot: ashlar fs snapshot")
	})
}
