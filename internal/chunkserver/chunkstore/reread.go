package chunkstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

const (
	// badSectorReads is how often a read must fail before its content is given up.
	badSectorReads = 6
	// outageWait is how long a read of the catalog waits for a disk that reads nothing. It is short,
	// because it delays the failover of a dead disk.
	outageWait = 100 * time.Millisecond
	// outagePause is the time between two attempts of such a read.
	outagePause = 10 * time.Millisecond
)

var errBadSector = errors.New("the disk cannot read one page of the file, although it reads others")

// reread repeats a failing read. It returns errBadSector if a control read of another place has succeeded
// after each attempt. Any other error is the read's own, and may pass.
func reread(read func() error, control func() bool) error {
	for range badSectorReads {
		if err := read(); err == nil || !control() {
			return err
		}
	}
	return errBadSector
}

// rereadFS is the file system through which a catalog is read. A catalog gives up a file that it cannot
// read, and a rebuild does not restore all facts (I-16). So rereadFS returns an error only for a bad sector,
// or after it has failed the disk. A failed disk deletes nothing.
type rereadFS struct {
	vfs.FS
	d *Disk
}

// isReadFailure reports whether an error is a failure of the disk, and no answer about a file.
func isReadFailure(err error) bool {
	return err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrClosed)
}

// readsIdentity is the control read.
func (r rereadFS) readsIdentity() bool {
	for _, name := range []string{identityName, identityName + MirrorSuffix} {
		if _, err := readWhole(r.FS, path.Join(r.d.dir, name), identityMax); !isReadFailure(err) {
			return true
		}
	}
	return false
}

// repeat returns the last result of a read.
func repeat[T any](r rereadFS, read func() (T, error)) (out T, err error) {
	attempt := func() error {
		if out, err = read(); isReadFailure(err) {
			return err
		}
		return nil
	}
	for waited := time.Duration(0); ; waited += outagePause {
		if verdict := reread(attempt, r.readsIdentity); verdict == nil || errors.Is(verdict, errBadSector) {
			return out, err
		}
		if waited >= outageWait || r.d.closed() || r.d.Failed() != nil {
			return out, r.d.lose(fmt.Errorf("cannot read the chunk catalog or the disk's identity: %w", err))
		}
		r.d.rest(outagePause)
	}
}

func (r rereadFS) Open(name string) (vfs.File, error) {
	f, err := repeat(r, func() (vfs.File, error) { return r.FS.Open(name) })
	if err != nil {
		return nil, err
	}
	return rereadFile{f, r}, nil
}

func (r rereadFS) Stat(name string) (fs.FileInfo, error) {
	return repeat(r, func() (fs.FileInfo, error) { return r.FS.Stat(name) })
}

func (r rereadFS) List(name string) ([]string, error) {
	return repeat(r, func() ([]string, error) { return r.FS.List(name) })
}

// rereadFile is a file of a rereadFS.
type rereadFile struct {
	vfs.File
	fs rereadFS
}

func (f rereadFile) ReadAt(p []byte, off int64) (int, error) {
	return repeat(f.fs, func() (int, error) { return f.File.ReadAt(p, off) })
}

func (f rereadFile) Size() (int64, error) { return repeat(f.fs, f.File.Size) }
