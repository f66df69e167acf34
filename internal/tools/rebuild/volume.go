package rebuild

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/tools/inspect"
)

// markAttr is the extended attribute of a file that is not yet complete. Its value identifies the lost
// file. The next run rewrites a file that has the mark.
const markAttr = "user.ashlar.rebuild"

// volumeTarget writes files to a volume of a running cluster.
type volumeTarget struct {
	v    *client.Volume
	from string // the name of the volume in the lost cluster
}

// Create implements inspect.Target. It skips a file that an earlier run has finished, and restarts a file
// that an earlier run has begun. It overwrites no other file, unless that file is empty.
func (t *volumeTarget) Create(f *inspect.File) (inspect.Output, error) {
	name := strings.TrimPrefix(f.Place, t.from+"/")
	if dir := path.Dir(name); dir != "." {
		if err := t.v.MkdirAll(dir, 0o755); err != nil {
			return nil, err
		}
	}
	mark := f.Inode + "." + f.Layer
	w, err := t.v.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		w, err = t.reopen(f, name, mark)
	}
	if err != nil {
		return nil, err
	}
	if err := t.v.SetXattr(name, markAttr, []byte(mark), 0); err != nil {
		_ = w.Close() // nothing was written
		return nil, err
	}
	return &volumeFile{w, t.v, name}, nil
}

// reopen opens an existing file if it may be overwritten.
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
	switch {
	case string(begun) == mark, st.Size() == 0:
		return t.v.OpenFile(name, os.O_WRONLY|os.O_TRUNC, 0)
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
	v    *client.Volume
	name string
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
	owner := errors.Join(w.v.Chown(w.name, int(f.UID), int(f.GID)), w.v.Chmod(w.name, f.FileMode()))
	if owner != nil {
		f.Result.Owner = owner.Error()
	}
	if err := w.v.Chtimes(w.name, f.ModTime(), f.ModTime()); err != nil || !f.Complete() {
		return err
	}
	return w.v.RemoveXattr(w.name, markAttr)
}

// Abort implements inspect.Output.
func (w *volumeFile) Abort() { _ = w.Close() } // the caller has reported the failure
