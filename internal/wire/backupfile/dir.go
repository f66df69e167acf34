package backupfile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// DirName is the directory of a data disk that holds backups.
	DirName = "metadata-backups"
	// Suffix follows the ID in the name of a backup file.
	Suffix = ".ashlar-metadata"
	// partialSuffix follows the ID until the file is complete.
	partialSuffix = Suffix + ".tmp"
)

// Dir is a directory of backup files. It implements Store, but ignores contexts.
type Dir struct {
	FS   vfs.FS
	Path string
	// Fits reports whether the file system can spare n more bytes.
	Fits func(n uint64) bool
	// Extension and ReadInfo select files in another format. Extension follows Suffix in their names.
	Extension string
	ReadInfo  func(io.Reader) (wire.BackupInfo, error)
}

func (d Dir) name(id, suffix string) (string, error) {
	if !IsID(id) {
		return "", ashlar.E("find metadata backup", ashlar.Invalid, id, errors.New("this is not the ID of a backup"))
	}
	return path.Join(d.Path, id+suffix), nil
}

// List returns the complete files, in the order of their names. A missing directory has none.
func (d Dir) List() ([]wire.BackupFile, error) {
	names, err := d.FS.List(d.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var out []wire.BackupFile
	for _, name := range names {
		if id, ok := strings.CutSuffix(name, Suffix+d.Extension); ok && IsID(id) {
			f := wire.BackupFile{ID: id}
			if err := d.describe(&f); errors.Is(err, fs.ErrNotExist) {
				continue // it has just been removed
			} else if err != nil {
				f.Error = wire.Clip(err.Error(), wire.EventTextMax)
			}
			out = append(out, f)
		}
	}
	return out[max(0, len(out)-wire.BackupFilesMax):], nil
}

func (d Dir) describe(out *wire.BackupFile) error {
	f, err := d.FS.Open(path.Join(d.Path, out.ID+Suffix+d.Extension))
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return err
	}
	out.Size = uint64(size)
	if d.ReadInfo != nil {
		out.Info, err = d.ReadInfo(io.NewSectionReader(f, 0, size))
		return err
	}
	r, err := NewReader(io.NewSectionReader(f, 0, size))
	if err == nil {
		out.Info = r.Info
	}
	return err
}

func (d Dir) Write(_ context.Context, id string, off uint64, data []byte, last bool) error {
	partial, err := d.name(id, partialSuffix)
	if err != nil {
		return err
	}
	open := d.FS.Open
	if off == 0 {
		if err := d.removePartials(); err != nil {
			return err
		}
		open = d.FS.Create
	}
	if !d.Fits(uint64(len(data))) {
		return ashlar.E("write", ashlar.NoSpace, partial, errors.New("the file system is almost full"))
	}
	f, err := open(partial)
	if err != nil {
		return err
	}
	if err := errors.Join(appendPiece(f, off, data, last), f.Close()); err != nil || !last {
		return err
	}
	if err := d.FS.Rename(partial, path.Join(d.Path, id+Suffix+d.Extension)); err != nil {
		return err
	}
	return d.FS.SyncDir(d.Path)
}

func appendPiece(f vfs.File, off uint64, data []byte, last bool) error {
	if size, err := f.Size(); err != nil {
		return err
	} else if uint64(size) != off {
		return fmt.Errorf("cannot append at byte %d of a backup file that has %d bytes", off, size)
	}
	if _, err := f.WriteAt(data, int64(off)); err != nil {
		return err
	}
	if last {
		return f.Sync()
	}
	return f.Flush()
}

// removePartials removes the files of backups that were interrupted.
func (d Dir) removePartials() error {
	names, err := d.FS.List(d.Path)
	for _, name := range names {
		if id, ok := strings.CutSuffix(name, partialSuffix); ok && IsID(id) {
			err = errors.Join(err, d.FS.RemoveAll(path.Join(d.Path, name)))
		}
	}
	return err
}

func (d Dir) Read(_ context.Context, id string, off uint64) ([]byte, error) {
	name, err := d.name(id, Suffix+d.Extension)
	if err != nil {
		return nil, err
	}
	f, err := d.FS.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil || off >= uint64(size) {
		return nil, err
	}
	if off == 0 {
		dropCache(f) // so that a verification reads the disk
	}
	b := make([]byte, min(uint64(size)-off, wire.BackupPieceMax))
	n, err := f.ReadAt(b, int64(off))
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return b[:n], err
}

func (d Dir) Remove(_ context.Context, id string) error {
	name, err := d.name(id, Suffix+d.Extension)
	if err != nil {
		return err
	}
	return errors.Join(d.FS.RemoveAll(name), d.FS.RemoveAll(path.Join(d.Path, id+partialSuffix)))
}
