package copytree

import (
	"errors"
	"io/fs"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// source is a file or tree to copy.
type source struct {
	Path
	versions map[string]version // of each file before the copy, by Path.text
}

// version changes with every change to a file.
type version struct {
	id                 fileID
	size, mtime, ctime int64
}

func versionOf(fi fs.FileInfo) version {
	st := statOf(fi)
	return version{st.id, fi.Size(), fi.ModTime().UnixNano(), st.ctime.UnixNano()}
}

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
	checkOverlap, versions := c.overlapCheck(src), map[string]version{}
	c.from = append(c.from, source{src, versions})
	return c.walk(src, func(s Path, fi fs.FileInfo) error {
		if fi.IsDir() && !c.o.Recursive && !c.o.Archive {
			return cmderr.Hintf(ashlar.E("cp", ashlar.IsDir, s.text, nil), "to copy a directory and its contents, use `ashlar fs cp -r`")
		}
		if fi.Mode().IsRegular() {
			c.total += uint64(fi.Size())
		}
		versions[s.text] = versionOf(fi)
		return checkOverlap(s, fi)
	})
}

// checkUnchanged fails unless the source is as measure found it. All files then had the copied state at
// the instant when the copy began.
func (c *Copier) checkUnchanged(src source) error {
	err := c.walk(src.Path, func(s Path, fi fs.FileInfo) error {
		if before, ok := src.versions[s.text]; !ok || before != versionOf(fi) {
			return changedError(s.text)
		}
		delete(src.versions, s.text)
		return nil
	})
	if err == nil && len(src.versions) > 0 {
		return changedError(slices.Min(slices.Collect(maps.Keys(src.versions))))
	}
	return err
}

func changedError(name string) error {
	err := ashlar.E("cp", ashlar.Busy, name, errors.New("the source changed during the copy, so the copy may mix old and new data"))
	return cmderr.Hintf(err, "stop the programs that write to the source, or copy a snapshot of it (`ashlar fs snapshot`), into an empty destination")
}
