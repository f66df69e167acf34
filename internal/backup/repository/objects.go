package repository

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A backup has the old versions, delete markers and unmapped objects of a bucket as files in the bucket's
// state directory. This file finds them by their keys.

// Object says which S3 object a file in a state directory is.
type Object struct {
	Kind string
	Path string // the bucket's directory, a slash, and the unchanged key
}

const unmappedObject = "unmapped object"

func newObject(bucket string, e *wire.BucketEntry) Object {
	o := Object{"old version", strings.TrimSuffix(bucket, "/") + "/" + e.Key}
	if e.Marker {
		o.Kind = "delete marker"
	} else if e.Position == 0 {
		o.Kind = unmappedObject
	}
	return o
}

// isStateDir reports whether a directory is the state directory of a bucket of the source.
func (rd *Reader) isStateDir(dir ashlar.Inode, name string) (bool, error) {
	if !strings.HasPrefix(name, stream.BucketStateDir) {
		return false, nil
	}
	n, err := rd.file(dir)
	return err == nil && slices.ContainsFunc(n.attributes[0].Xattrs, func(x stream.Xattr) bool {
		return x.Name == wire.SavedBucketXattr && string(x.Value) != stream.IndirectCopy
	}), err
}

// stateDir returns the state directory in a directory, or nil.
func (rd *Reader) stateDir(dir ashlar.Inode) (found *item, err error) {
	err = rd.index.entries(dir, func(e *item) error {
		is, err := rd.isStateDir(e.Inode, e.Name)
		if is {
			found = e
		}
		return err
	})
	return found, err
}

// eachObject calls f for the objects whose paths are p or lie below p, in the buckets at and above p.
// file is the path of the object in the state directory.
func (rd *Reader) eachObject(p string, f func(ino ashlar.Inode, file string, o Object) error) error {
	if len(rd.header.Buckets) == 0 {
		return nil
	}
	p = "/" + strings.TrimLeft(p, "/")
	below := strings.TrimSuffix(p, "/") + "/"
	for end := range len(below) {
		bucket := below[:max(end, 1)]
		if below[end] != '/' || path.Clean(bucket) != bucket || end == 1 {
			continue
		}
		entries, err := rd.lookup(bucket)
		if errors.Is(err, ashlar.NotExist) {
			return nil
		} else if err != nil {
			return err
		}
		dir := rd.root
		if len(entries) > 0 {
			dir = entries[len(entries)-1].Inode
		}
		err = rd.eachObjectOf(dir, bucket, func(ino ashlar.Inode, file string, o Object) error {
			if o.Path != p && !strings.HasPrefix(o.Path, below) {
				return nil
			}
			return f(ino, file, o)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (rd *Reader) eachObjectOf(dir ashlar.Inode, bucket string, f func(ashlar.Inode, string, Object) error) error {
	state, err := rd.stateDir(dir)
	if err != nil || state == nil {
		return err
	}
	var decoder stream.EntryDecoder
	return rd.index.entries(state.Inode, func(e *item) error {
		entry, names := decoder.Add(e.Name)
		if entry == nil {
			return nil
		}
		return f(e.Inode, path.Join(bucket, state.Name, names[0]), newObject(bucket, entry))
	})
}

// WalkWithObjects is [Reader.Walk]. If p lies in a bucket, it then adds the objects at and below p that have
// no path, unless the walk has listed them, or has skipped the directory to which they belong.
func (rd *Reader) WalkWithObjects(ctx context.Context, p string, f func(File) error) error {
	top := strings.TrimSuffix(path.Clean("/"+p), "/") + "/"
	skipped, entered := map[string]bool{}, map[string]bool{} // the directories in p
	missing := rd.Walk(ctx, p, func(file File) error {
		err := f(file)
		if file.Mode.IsDir() && !strings.Contains(strings.TrimPrefix(file.Path, top), "/") {
			skipped[file.Path], entered[file.Path] = err != nil, err == nil
		}
		return err
	})
	if missing != nil && !errors.Is(missing, ashlar.NotExist) {
		return missing
	}
	err := rd.eachObject(p, func(ino ashlar.Inode, name string, o Object) error {
		if first, _, deeper := strings.Cut(strings.TrimPrefix(o.Path, top), "/"); entered[path.Dir(name)] || deeper && skipped[top+first] {
			return nil
		}
		file, err := rd.describe(ino, name)
		if file.Object, missing = o, nil; err == nil {
			err = f(file)
		}
		if errors.Is(err, fs.SkipDir) {
			return nil
		}
		return err
	})
	return errors.Join(err, missing)
}

// chooseWithObjects is choose for a path that may be the key of an unmapped object. It returns the path of the chosen file.
func (rd *Reader) chooseWithObjects(p string) (string, error) {
	if p == "" {
		return p, nil
	}
	var unmapped string
	top := path.Clean("/" + p)
	err := rd.eachObject(p, func(_ ashlar.Inode, file string, o Object) error {
		switch {
		case path.Dir(path.Dir(file)) == top && o.Path != "/"+strings.TrimLeft(p, "/"): // the stream has the whole bucket
		case o.Kind == unmappedObject && o.Path == "/"+strings.TrimLeft(p, "/"):
			unmapped = file
		default:
			rd.omitted++
		}
		return nil
	})
	if err != nil {
		return p, err
	}
	// A file or directory at the path hides the object.
	if _, err := rd.lookup(p); unmapped == "" || err == nil && strings.Trim(p, "/") == top[1:] {
		if unmapped != "" {
			rd.omitted++
		}
		return p, rd.choose(p)
	}
	if err := rd.choose(unmapped); err != nil {
		return p, err
	}
	if name := p[strings.LastIndex(p, "/")+1:]; name != "" && name != "." && name != ".." && len(name) <= ashlar.NameMax && !strings.Contains(name, "\x00") {
		rd.only.Name, rd.header.File = name, name
	}
	return unmapped, nil
}

// OmittedObjects counts the old versions, delete markers and unmapped objects that belong to
// [ReadOptions.Path], and that the stream lacks because it has only a part of their bucket.
func (rd *Reader) OmittedObjects() int { return rd.omitted }
