package repository

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
)

// File describes a file or directory in a backup of a volume.
type File struct {
	Path     string // from the root of the volume
	Mode     fs.FileMode
	Size     uint64 // of a regular file
	UID, GID uint32
	Modified time.Time
	Target   string // of a symbolic link
	Object   Object // set if the file was found by its S3 key
}

// Walk calls f for each file below a directory, or for the file itself if p is no directory. The files are
// sorted by path. If f returns [fs.SkipDir] for a directory, Walk omits its entries.
// Paths start at the root of the volume, regardless of [ReadOptions.Path]. Walk does not access the store.
func (rd *Reader) Walk(ctx context.Context, p string, f func(File) error) error {
	if rd.header.Image {
		return errImage(rd.header.Name)
	}
	entries, err := rd.lookup(p)
	if err != nil {
		return err
	}
	b := &browser{Reader: rd, parents: map[ashlar.Inode]bool{}, f: f}
	if p = path.Clean("/" + p); len(entries) == 0 {
		return b.directory(ctx, rd.root, p)
	}
	last := entries[len(entries)-1]
	if last.Type == ashlar.TypeDir {
		return b.directory(ctx, last.Inode, p)
	}
	_, err = b.visit(last.Inode, p)
	return err
}

// browser is the state of one call of Walk.
type browser struct {
	*Reader
	parents map[ashlar.Inode]bool
	f       func(File) error
}

func (b *browser) visit(ino ashlar.Inode, p string) (skip bool, err error) {
	file, err := b.describe(ino, p)
	if err == nil {
		err = b.f(file)
	}
	if errors.Is(err, fs.SkipDir) {
		return true, nil
	}
	return false, err
}

func (b *browser) directory(ctx context.Context, dir ashlar.Inode, p string) error {
	if b.parents[dir] {
		return inconsistent(dir, "contains itself")
	}
	b.parents[dir] = true
	defer delete(b.parents, dir)
	type entry struct {
		name  string // with a final slash, it stands for the entries of a subdirectory
		inode ashlar.Inode
	}
	var entries []entry
	err := b.index.entries(dir, func(e *item) error {
		if entries = append(entries, entry{e.Name, e.Inode}); e.Type == ashlar.TypeDir {
			entries = append(entries, entry{e.Name + "/", e.Inode})
		}
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	slices.SortFunc(entries, func(x, y entry) int { return strings.Compare(x.name, y.name) })
	skipped := make([]bool, len(entries))
	for i, e := range entries {
		if name, isContents := strings.CutSuffix(e.name, "/"); !isContents {
			skipped[i], err = b.visit(e.inode, path.Join(p, name))
		} else if at, _ := slices.BinarySearchFunc(entries, name, func(x entry, name string) int { return strings.Compare(x.name, name) }); !skipped[at] {
			err = b.directory(ctx, e.inode, path.Join(p, name))
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

func errImage(name string) error {
	return ashlar.E("list files", ashlar.Invalid, name, errors.New("a backup of an image has no files; restore the image to see its contents"))
}

func (rd *Reader) describe(ino ashlar.Inode, p string) (File, error) {
	n, err := rd.file(ino)
	if err != nil {
		return File{}, err
	}
	a := n.attributes[0]
	return File{p, fileMode(n.create.Type, a.Mode), n.size, a.UID, a.GID, time.Unix(0, a.Mtime).UTC(), n.create.Target, Object{}}, nil
}

var typeModes = map[ashlar.FileType]fs.FileMode{
	ashlar.TypeDir: fs.ModeDir, ashlar.TypeSymlink: fs.ModeSymlink, ashlar.TypeFIFO: fs.ModeNamedPipe, ashlar.TypeSocket: fs.ModeSocket,
	ashlar.TypeBlock: fs.ModeDevice, ashlar.TypeChar: fs.ModeDevice | fs.ModeCharDevice,
}

func fileMode(t ashlar.FileType, bits uint16) fs.FileMode {
	mode := typeModes[t] | fs.FileMode(bits).Perm()
	for i, special := range []fs.FileMode{fs.ModeSticky, fs.ModeSetgid, fs.ModeSetuid} {
		if bits&(0o1000<<i) != 0 {
			mode |= special
		}
	}
	return mode
}
