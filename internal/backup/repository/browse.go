package repository

import (
	"context"
	"errors"
	"io/fs"
	"path"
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
}

// Walk calls f for each file below a directory, or for the file itself if p is no directory. A directory
// precedes its entries, which are not sorted. If f returns [fs.SkipDir], Walk omits those entries.
// Paths start at the root of the volume, regardless of [ReadOptions.Path]. Walk does not access the store.
func (rd *Reader) Walk(ctx context.Context, p string, f func(File) error) error {
	if rd.header.Image {
		return errImage(rd.header.Name)
	}
	entries, err := rd.lookup(p)
	if err != nil {
		return err
	}
	parents := map[ashlar.Inode]bool{}
	var directory func(dir ashlar.Inode, p string) error
	visit := func(e *item, p string) error {
		file, err := rd.describe(e.Inode, p)
		if err == nil {
			err = f(file)
		}
		switch {
		case errors.Is(err, fs.SkipDir):
		case err != nil:
			return err
		case file.Mode.IsDir():
			return directory(e.Inode, p)
		}
		return ctx.Err()
	}
	directory = func(dir ashlar.Inode, p string) error {
		if parents[dir] {
			return inconsistent(dir, "contains itself")
		}
		parents[dir] = true
		defer delete(parents, dir)
		return rd.index.entries(dir, func(e *item) error { return visit(e, path.Join(p, e.Name)) })
	}
	if p = path.Clean("/" + p); len(entries) == 0 {
		return directory(rd.root, p)
	}
	last := entries[len(entries)-1]
	if last.Type == ashlar.TypeDir {
		return directory(last.Inode, p)
	}
	return visit(last, p)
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
	return File{p, fileMode(n.create.Type, a.Mode), n.size, a.UID, a.GID, time.Unix(0, a.Mtime).UTC(), n.create.Target}, nil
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
