//go:build integration

package damage

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

const (
	sectorSize = 512
	pageSize   = 4096
)

// tree is a copy of all files and directories of a node, by path. Copies of a tree share their
// files, so a file is cloned before it is changed.
type tree map[string]*file

// file is a sparse file or a directory.
type file struct {
	Dir   bool
	Size  int64
	Pages map[int64][]byte // by offset; an absent page is a hole
}

// capture copies the files of a file system.
func capture(fsys vfs.FS) (tree, error) {
	t := tree{}
	return t, t.captureDir(fsys, "/")
}

func (t tree) captureDir(fsys vfs.FS, dir string) error {
	names, err := fsys.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		name = path.Join(dir, name)
		info, err := fsys.Stat(name)
		if err != nil {
			return err
		}
		if info.IsDir() {
			t[name] = &file{Dir: true}
			err = t.captureDir(fsys, name)
		} else {
			t[name], err = captureFile(fsys, name, info.Size())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func captureFile(fsys vfs.FS, name string, size int64) (*file, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	out := &file{Size: size, Pages: map[int64][]byte{}}
	for off := int64(0); off < size; off += pageSize {
		if end, err := f.DataEnd(off); err != nil {
			return nil, err
		} else if end == off {
			continue
		}
		page := make([]byte, pageSize)
		if _, err := f.ReadAt(page, off); err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		// Only in a chunk file does a page of zeros differ from a hole. Others are large.
		if !isZero(page) || strings.Contains(name, "/chunks/") {
			out.Pages[off] = page
		}
	}
	return out, nil
}

// mount returns an in-memory file system with the files of the tree.
func (t tree) mount() (*vfs.Mem, error) {
	m := vfs.NewMem()
	for _, name := range t.paths() {
		if err := t[name].create(m, name); err != nil {
			return nil, err
		}
	}
	return m, m.SyncAll("/")
}

func (f *file) create(fsys vfs.FS, name string) error {
	if f.Dir {
		return fsys.MkdirAll(name)
	}
	out, err := fsys.Create(name)
	if err != nil {
		return err
	}
	for off, page := range f.Pages {
		if _, err := out.WriteAt(page, off); err != nil {
			return errors.Join(err, out.Close())
		}
	}
	return errors.Join(out.Truncate(f.Size), out.Close())
}

// paths returns all paths in order, so a directory precedes its entries.
func (t tree) paths() []string { return slices.Sorted(maps.Keys(t)) }

// subtree returns a file, or a directory with everything in it.
func (t tree) subtree(root string) tree {
	out := tree{}
	for name, f := range t {
		if name == root || strings.HasPrefix(name, root+"/") {
			out[name] = f
		}
	}
	return out
}

// replace puts a subtree in the place of root. An empty subtree deletes root.
func (t tree) replace(root string, by tree) {
	for name := range t.subtree(root) {
		delete(t, name)
	}
	maps.Copy(t, by)
}

func (t tree) equal(u tree) bool { return maps.EqualFunc(t, u, (*file).equal) }

func (f *file) equal(g *file) bool {
	return f == g || f.Dir == g.Dir && f.Size == g.Size && maps.EqualFunc(f.Pages, g.Pages, bytes.Equal)
}

func (f *file) clone() *file {
	out := &file{Size: f.Size, Pages: map[int64][]byte{}}
	for off, page := range f.Pages {
		out.Pages[off] = bytes.Clone(page)
	}
	return out
}

// read returns n bytes at off. Holes and bytes after the end of the file are zeros.
func (f *file) read(off, n int64) []byte {
	b := make([]byte, n)
	for at := off / pageSize * pageSize; at < off+n; at += pageSize {
		if page := f.Pages[at]; page != nil {
			copy(b[max(at-off, 0):], page[max(off-at, 0):])
		}
	}
	return b
}

// write overwrites bytes at off, up to the end of the file.
func (f *file) write(b []byte, off int64) {
	b = b[:max(0, min(int64(len(b)), f.Size-off))]
	for len(b) > 0 {
		at := off / pageSize * pageSize
		if f.Pages[at] == nil {
			f.Pages[at] = make([]byte, pageSize)
		}
		n := copy(f.Pages[at][off-at:], b)
		b, off = b[n:], off+int64(n)
	}
}

// truncate shortens the file.
func (f *file) truncate(size int64) {
	maps.DeleteFunc(f.Pages, func(off int64, _ []byte) bool { return off >= size })
	if last := f.Pages[size/pageSize*pageSize]; last != nil {
		clear(last[size%pageSize:])
	}
	f.Size = size
}

// used returns the offsets of the records of a table that are not all zeros. The table has
// records of the given size from off to end.
func (f *file) used(off, end, size int64) (offsets []int64) {
	for ; off < min(end, f.Size); off += size {
		if f.Pages[off/pageSize*pageSize] != nil && !isZero(f.read(off, size)) {
			offsets = append(offsets, off)
		}
	}
	return offsets
}

func isZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }
