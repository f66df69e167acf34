package store

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

const (
	// partialDir holds the files that Create has not finished.
	partialDir = ".partial"
	// partialAgeMax is the age from which an unfinished file counts as the remains of a crash.
	partialAgeMax = 24 * time.Hour
)

// ConsoleDir is the only directory of a node in which a console user may create backup stores.
// A node never creates this directory, so the owner of the machine decides whether it exists.
const ConsoleDir = "/mnt/ashlar-backup"

// directory is a store with one file for each object.
type directory struct {
	path  string
	pacer pacer
	// confined is set in ConsoleDir. A symbolic link on the disk or NAS there must not lead a node to its other files.
	confined bool
	usage    func(path string) (vfs.Usage, error) // statfs
	retrier
}

func (d *directory) String() string { return d.path }

func (d *directory) open() (*os.Root, error) {
	if !d.confined {
		return os.OpenRoot(d.path)
	}
	parent, err := os.OpenRoot(path.Dir(d.path))
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	root, err := parent.OpenRoot(path.Base(d.path))
	if err != nil {
		if _, notLink := parent.Readlink(path.Base(d.path)); notLink == nil {
			return nil, fmt.Errorf("%s is a symbolic link, which must be relative and stay in %s: give its target as the store, in a terminal (%w)", d, parent.Name(), err)
		}
	}
	return root, err
}

// prepare creates the directory if its parent exists, and then the marker.
func (d *directory) prepare(ctx context.Context) error {
	if err := interruptibly(ctx, func() error { return d.createMarker(ctx) }); err != nil {
		return fmt.Errorf("cannot use %s as a backup store: %w", d, err)
	}
	return nil
}

func (d *directory) createMarker(ctx context.Context) error {
	if err := checkMounted(d.path); err != nil {
		return err
	}
	if err := os.Mkdir(d.path, 0o700); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot create the store: first mount the backup disk or share at %s, or create that directory (%w)", path.Dir(d.path), errors.Unwrap(err))
	} else if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := ignoreUnsupported(vfs.OS.SyncDir(path.Dir(d.path))); err != nil {
		return err
	}
	root, err := d.open()
	if err != nil {
		return err
	}
	defer root.Close()
	return d.createFile(ctx, root, markerName, []byte(markerText))
}

// interruptibly calls f, but returns when ctx ends, because a call to a failed NFS server can block forever.
// After an error, f may therefore still be running.
func interruptibly(ctx context.Context, f func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// use calls f with the open directory, if it has the marker. All access goes through that one
// descriptor, so an unmount cannot redirect it to the mount point.
func (d *directory) use(ctx context.Context, f func(*os.Root) error) error {
	return interruptibly(ctx, func() error { return d.withRoot(f) })
}

func (d *directory) withRoot(f func(*os.Root) error) error {
	root, err := d.open()
	if err == nil {
		defer root.Close()
		_, err = root.Stat(markerName)
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s is %w, because the file %s is missing: check the path, and that its file system is mounted", d, ErrNoStore, markerName)
		if _, missing := os.Stat(path.Join(path.Dir(d.path), markerName)); missing == nil {
			return cmderr.Hintf(err, "give the store and the job as two arguments: %s %s", path.Dir(d.path), path.Base(d.path))
		}
		return err
	} else if err != nil {
		return err
	}
	d.responded.Store(true)
	return f(root)
}

func (d *directory) useObject(ctx context.Context, operation, name string, f func(*os.Root) error) error {
	if err := checkName(name); err != nil {
		return err
	}
	return describe(d, operation, name, d.use(ctx, f))
}

func (d *directory) Create(ctx context.Context, name string, data []byte) error {
	return d.useObject(ctx, "write", name, func(root *os.Root) error { return d.createFile(ctx, root, name, data) })
}

func (d *directory) createFile(ctx context.Context, root *os.Root, name string, data []byte) error {
	removeAbandoned(root)
	partial := path.Join(partialDir, rand.Text())
	defer func() { _ = root.Remove(partial) }() // removeAbandoned tries again
	if err := writeSynced(root, partial, d.pacer.reader(ctx, bytes.NewReader(data))); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil { // the caller may have reused data
		return err
	}
	err := publish(root, partial, name)
	if errors.Is(err, fs.ErrNotExist) { // a concurrent Delete has removed the empty parent
		err = publish(root, partial, name)
	}
	if errors.Is(err, fs.ErrExist) {
		var existing []byte
		if existing, err = root.ReadFile(name); err == nil {
			err = checkSame(existing, data)
		}
	}
	for dir := name; err == nil && dir != "."; {
		dir = path.Dir(dir)
		err = syncDir(root, dir)
	}
	return err
}

func writeSynced(root *os.Root, name string, data io.Reader) error {
	if err := root.MkdirAll(path.Dir(name), 0o700); err != nil {
		return err
	}
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err = io.Copy(f, data); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// publish gives a finished file its name, unless the name exists.
func publish(root *os.Root, partial, name string) error {
	if err := root.MkdirAll(path.Dir(name), 0o700); err != nil {
		return err
	}
	if err := root.Link(partial, name); err == nil || errors.Is(err, fs.ErrExist) {
		return err
	}
	// Some file systems, such as exFAT, have no hard links.
	if _, err := root.Lstat(name); err == nil {
		return fs.ErrExist
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return root.Rename(partial, name)
}

func syncDir(root *os.Root, name string) error {
	if runtime.GOOS == "windows" { // which cannot sync a directory
		return nil
	}
	f, err := root.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(ignoreUnsupported(f.Sync()), f.Close())
}

// ignoreUnsupported drops the error of a file system that cannot sync a directory, such as some CIFS mounts.
func ignoreUnsupported(err error) error {
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// removeAbandoned deletes old unfinished files. A failure only wastes space until the next attempt.
func removeAbandoned(root *os.Root) {
	entries, _ := fs.ReadDir(root.FS(), partialDir)
	for _, e := range entries {
		name := path.Join(partialDir, e.Name())
		if info, err := root.Lstat(name); err == nil && time.Since(info.ModTime()) > partialAgeMax {
			_ = root.Remove(name)
		}
	}
}

func (d *directory) Read(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	var data []byte
	err := d.read(ctx, func(root *os.Root) error {
		f, err := root.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil {
			return err
		}
		data = make([]byte, available(info.Size(), offset, length))
		_, err = io.ReadFull(d.pacer.reader(ctx, io.NewSectionReader(f, offset, int64(len(data)))), data)
		return err
	})
	if err != nil {
		return nil, describe(d, "read", name, err)
	}
	return data, nil
}

// available returns how many bytes a Read gets from an object of a size.
func available(size, offset, length int64) int64 {
	rest := max(size-offset, 0)
	if length < 0 {
		return rest
	}
	return min(rest, length)
}

func (d *directory) List(ctx context.Context, prefix string) ([]Object, error) {
	var objects []Object
	err := d.read(ctx, func(root *os.Root) error {
		objects = nil
		return fs.WalkDir(root.FS(), ".", func(name string, e fs.DirEntry, err error) error {
			var info fs.FileInfo
			switch {
			case errors.Is(err, fs.ErrNotExist): // deleted during the walk
				return nil
			case err != nil || name == ".":
				return err
			case e.IsDir():
				related := strings.HasPrefix(name+"/", prefix) || strings.HasPrefix(prefix, name+"/")
				if !related || checkName(name) != nil || name == "lost+found" {
					return fs.SkipDir
				}
				return ctx.Err()
			case !listed(name, prefix):
				return nil
			}
			if info, err = root.Stat(name); err == nil {
				objects = append(objects, Object{Name: name, Size: info.Size()})
			} else if !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			return nil
		})
	})
	if err != nil {
		return nil, describe(d, "list", prefix, err)
	}
	slices.SortFunc(objects, byName)
	return objects, nil
}

// listed reports whether List returns an object.
func listed(name, prefix string) bool {
	return strings.HasPrefix(name, prefix) && name != markerName && checkName(name) == nil
}

func (d *directory) Delete(ctx context.Context, name string) error {
	return d.useObject(ctx, "delete", name, func(root *os.Root) error {
		if err := root.Remove(name); errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		dir := path.Dir(name)
		for dir != "." && root.Remove(dir) == nil { // fails unless the directory is empty
			dir = path.Dir(dir)
		}
		if err := syncDir(root, dir); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
}
