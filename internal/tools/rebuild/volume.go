package rebuild

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/tools/inspect"
)

// markAttr is the extended attribute of a file that is not yet complete. Its value identifies the lost
// file. The next run continues a file that has the mark, unless the mark has the form of gapMark.
const markAttr = "user.ashlar.rebuild"

// gapMark is the mark of a file that lacks only whole chunks. It has the lost file's identity, the number of
// chunks that were found, and the modification time. Such a file may be sparse and complete, and so be in use.
const gapMark = "%s chunks=%d mtime=%d"

// damagedMark is the mark of a finished file with lost or outdated bytes. It has the lost file's identity
// and the modification time.
const damagedMark = "%s damaged mtime=%d"

func identity(f *inspect.File) string { return f.Inode + "." + f.Layer }

// volumeTarget writes files to a volume of a running cluster.
type volumeTarget struct {
	v    *client.Volume
	from string // the name of the volume in the lost cluster
}

// Create implements inspect.Target. It skips a file that an earlier run has finished, and continues a file
// that an earlier run has begun. It writes to no other file, unless that file is empty.
func (t *volumeTarget) Create(f *inspect.File) (inspect.Output, error) {
	name := strings.TrimPrefix(f.Place, t.from+"/")
	if dir := path.Dir(name); dir != "." {
		if err := t.v.MkdirAll(dir, inspect.DirMode); err != nil {
			return nil, err
		}
	}
	mark := identity(f)
	w, err := t.v.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	existed := errors.Is(err, fs.ErrExist)
	if existed {
		w, err = t.reopen(f, name, mark)
	}
	if err != nil {
		return nil, err
	}
	if err := t.v.SetXattr(name, markAttr, []byte(mark), 0); err != nil {
		_ = w.Close() // nothing was written
		return nil, err
	}
	return &volumeFile{w, t.v, name, existed}, nil
}

// reopen opens an existing file if it may be continued.
func (t *volumeTarget) reopen(f *inspect.File, name, mark string) (*client.File, error) {
	st, err := t.v.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !st.Mode().IsRegular() {
		return nil, fmt.Errorf("%s already exists and is not a regular file; move it away and run the command again", name)
	}
	// GetXattr fails if the file has no mark. Any other failure recurs when the file is written.
	begun, _ := t.v.GetXattr(name, markAttr)
	var (
		lost   string
		chunks int
		mtime  int64
	)
	_, err = fmt.Sscanf(string(begun), damagedMark, &lost, &mtime)
	damaged := err == nil && lost == mark
	_, err = fmt.Sscanf(string(begun), gapMark, &lost, &chunks, &mtime)
	switch hasGaps := err == nil && lost == mark && st.Size() > 0; {
	case (hasGaps || damaged) && st.ModTime().UnixNano() != mtime:
		return nil, fmt.Errorf("%s was modified after an earlier run had recovered it; move it away and run the command again", name)
	case hasGaps && len(f.Parts) <= chunks:
		return nil, inspect.ErrThere
	case hasGaps: // it may be in use, or have chunks that this run lacks
		return nil, fmt.Errorf("this run has found more chunks of %s than an earlier run; move that file away and run the command again", name)
	case damaged, string(begun) == mark, st.Size() == 0:
		if st.Size() > int64(f.Size) {
			return nil, differs(name)
		}
		return t.v.OpenFile(name, os.O_RDWR, 0)
	case len(begun) > 0:
		return nil, fmt.Errorf("%s is a partly restored copy of a different file (%s); move it away and run the command again", name, begun)
	case st.Size() == int64(f.Size) && st.ModTime().Equal(f.ModTime()):
		return nil, inspect.ErrThere
	}
	return nil, fmt.Errorf("%s already exists and was not created by this rebuild; move it away and run the command again", name)
}

// volumeFile is a file that is being written.
type volumeFile struct {
	*client.File
	v       *client.Volume
	name    string
	existed bool
}

func differs(name string) error {
	return fmt.Errorf("%s has data that differs from the data on the disks; move it away and run the command again", name)
}

// WriteAt implements inspect.Output. It changes only zeros of an existing file, because a user may have
// written the other bytes.
func (w *volumeFile) WriteAt(p []byte, off int64) (int, error) {
	if w.existed {
		old := make([]byte, len(p))
		n, err := w.ReadAt(old, off)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		for i, b := range old[:n] {
			if b != 0 && b != p[i] {
				return 0, differs(w.name)
			}
		}
	}
	return w.File.WriteAt(p, off)
}

// Finish implements inspect.Output. It syncs the file before it removes the mark. An incomplete file keeps
// its mark, because a run with more disks may complete it.
func (w *volumeFile) Finish(f *inspect.File) error {
	err := w.Truncate(int64(f.Size))
	if err == nil {
		err = w.Sync()
	}
	if err = errors.Join(err, w.Close()); err != nil {
		return err
	}
	mode := f.FileMode()
	if !w.inPrivateDirectory() {
		mode &^= 0o077
	}
	owner := errors.Join(w.v.Chown(w.name, int(f.UID), int(f.GID)), w.v.Chmod(w.name, mode))
	if owner != nil {
		f.Result.Owner = owner.Error()
	}
	if err := w.v.Chtimes(w.name, f.ModTime(), f.ModTime()); err != nil {
		return err
	}
	if !f.Complete() {
		return w.v.SetXattr(w.name, markAttr, fmt.Appendf(nil, damagedMark, identity(f), f.ModTime().UnixNano()), 0)
	}
	if f.Absent > 0 {
		return w.v.SetXattr(w.name, markAttr, fmt.Appendf(nil, gapMark, identity(f), len(f.Parts), f.ModTime().UnixNano()), 0)
	}
	return w.v.RemoveXattr(w.name, markAttr)
}

// inPrivateDirectory reports whether a directory above the file admits only its owner. Otherwise the
// recorded mode is not safe, because an ACL or a directory of the lost volume may have restricted it.
func (w *volumeFile) inPrivateDirectory() bool {
	for dir := path.Dir(w.name); ; dir = path.Dir(dir) {
		if st, err := w.v.Stat(dir); err == nil && st.Mode()&0o011 == 0 {
			return true
		} else if dir == "." {
			return false
		}
	}
}

func (w *volumeFile) Abort() { _ = w.Close() } // the caller has reported the failure
