package client

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file has the steps of a restore from a snapshot that concern the objects of S3 buckets.

// objectMetadata gives a restored file or directory the S3 metadata that it has in the snapshot.
func (s *snapshot) objectMetadata(a *ashlar.Attr, restored ashlar.Inode) error {
	if !s.restoresObjects {
		return nil
	}
	return unlessRefused(s.v.fs.Do(s.v.ctx, s.v.cred, &wire.RestoreObject{Source: a.Inode, Target: restored}, &wire.BoolReply{}))
}

// moveOver renames a restored file within its directory. In a bucket with versioning, the replaced object is kept.
func (s *snapshot) moveOver(a *ashlar.Attr, from entry, name string) error {
	if s.restoresObjects && a.Type == ashlar.TypeFile {
		if done, err := s.publish(a, from, name); done || err != nil {
			return err
		}
	}
	_, _, err := s.v.fs.Rename(s.v.ctx, s.v.cred, &wire.Rename{OldParent: from.dir, OldName: from.name, NewParent: from.dir, NewName: name})
	return err
}

// publish makes a restored file the newest version of a key, which is relative to the file's directory.
// It reports false if a rename has the same effect.
func (s *snapshot) publish(a *ashlar.Attr, from entry, key string) (bool, error) {
	v := s.v
	restored, err := v.fs.Lookup(v.ctx, v.cred, from.dir, from.name)
	if err != nil {
		return false, err
	}
	var done wire.BoolReply
	err = v.fs.Do(v.ctx, v.cred, &wire.RestoreObject{Source: a.Inode, Target: restored.Inode, Dir: from.dir, Temp: from.name, Name: key}, &done)
	return done.Yes, err
}

// unmapped is an object of a snapshot whose key is not a path.
type unmapped struct {
	bucket *wire.SavedBucket
	key    string
	inode  ashlar.Inode // in the snapshot
	src    string       // the path of its bucket and its key
}

// eachUnmapped calls f for the unmapped objects below a path that can return to their bucket. It returns the others.
func (v restore) eachUnmapped(s *snapshot, from VolumeSnapshot, name string, o RestoreOptions, f func(unmapped)) (left []string, _ error) {
	if len(v.saved) == 0 {
		return nil, nil
	}
	live, err := v.c.Admin().Buckets(v.ctx)
	if err != nil {
		return nil, err
	}
	dirs, top := map[uint64]string{}, asPrefix(name)
	for _, b := range live {
		dirs[b.ID] = asPrefix(b.Path)
	}
	for _, b := range v.saved {
		dir, returns := dirs[b.ID]
		if returns = returns && cmp.Or(o.To, name) == name; !returns {
			if dir, err = v.prefixIn(from, b.Root); unlessRefused(err) != nil {
				return nil, err
			} else if err != nil { // the caller could not read its objects either
				continue
			}
		}
		if !strings.HasPrefix(dir, top) && !strings.HasPrefix(top, dir) {
			continue
		}
		err := s.eachUnmappedEntry(from, b.Root, func(e wire.BucketEntry) {
			switch src := dir + e.Key; {
			case !strings.HasPrefix(src, top):
			case !returns:
				left = append(left, src)
			default:
				f(unmapped{&b, e.Key, inodeIn(from.Root, e.Inode), src[1:]})
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return left, nil
}

func (s *snapshot) eachUnmappedEntry(from VolumeSnapshot, root ashlar.Inode, f func(wire.BucketEntry)) error {
	v := s.v
	return state.EachBucketEntry(v.ctx, v.c.do, wire.ListBucketEntries{Volume: v.fs.Volume().ID, Root: root, To: from.ID}, func(page *wire.BucketEntryList) (bool, error) {
		for _, e := range page.Added {
			if e.Position != 0 { // only old versions follow
				return false, nil
			}
			f(e)
		}
		return true, s.stopped()
	})
}

// unmappedObjects restores the objects below a path whose keys are not paths. They can return only to their own bucket.
func (v restore) unmappedObjects(from VolumeSnapshot, name string, o RestoreOptions) error {
	s := v.newOverwrite(from, name, place{}, o)
	var left []string
	err := s.withTempNames(func() error {
		return s.inParallel(func(g *errgroup.Group) (err error) {
			left, err = v.eachUnmapped(s, from, name, o, func(u unmapped) {
				g.Go(func() error { return pathError("restore", "/"+u.src, s.unmappedObject(u, o.Overwrite)) })
			})
			return err
		})
	})
	err = cmp.Or(err, pathError("restore", name, s.wideningError(true)))
	if err != nil || len(left) == 0 {
		return err
	}
	err = ashlar.E("restore", ashlar.Unsupported, name, fmt.Errorf(
		"the restore is incomplete: it has all files, but not %d of the S3 objects, such as %s, because their keys are not file paths", len(left), ashlar.Printable(left[0])))
	return cmderr.Hintf(err, "such objects can return only to their own bucket: restore to the original path, or roll the volume back if the bucket was removed")
}

// prefixIn returns the path that a directory has in a snapshot, with a slash at both ends.
func (v restore) prefixIn(from VolumeSnapshot, dir ashlar.Inode) (string, error) {
	prefix := "/"
	for dir = inodeIn(from.Root, dir); dir != from.Root; {
		parent, err := v.fs.Lookup(v.ctx, v.cred, dir, "..")
		if err != nil {
			return "", err
		}
		entries, err := v.entries(parent.Inode)
		n := slices.IndexFunc(entries, func(e *wire.DirEntry) bool { return e.Inode == dir })
		if n < 0 {
			return "", cmp.Or(err, refuse(ashlar.Stale))
		}
		prefix, dir = "/"+entries[n].Name+prefix, parent.Inode
	}
	return prefix, nil
}

// asPrefix returns a path with a slash at both ends.
func asPrefix(name string) string { return strings.TrimSuffix(path.Join("/", name), "/") + "/" }

// liveObject returns the inode of the current object with the key of u, or 0.
func (s *snapshot) liveObject(u unmapped) (ashlar.Inode, error) {
	var live wire.BucketObject
	err := s.v.c.do(s.v.ctx, &wire.GetObject{BucketRef: wire.BucketRef{Name: u.bucket.Name, ID: u.bucket.ID}, Key: u.key}, &live)
	if errors.Is(err, ashlar.NotExist) || err == nil && live.Marker {
		return 0, nil
	}
	return live.Inode, err
}

// compareUnmapped is compare for an unmapped object.
func (s *snapshot) compareUnmapped(u unmapped) error {
	live, err := s.liveObject(u)
	if err == nil && live != 0 && live != inodeIn(live, u.inode) {
		_, err = s.compareObject(u, live)
	}
	return pathError("restore", "/"+u.src, err)
}

func (s *snapshot) compareObject(u unmapped, live ashlar.Inode) (refused bool, _ error) {
	a, err := s.v.fs.GetAttr(s.v.ctx, s.v.cred, u.inode)
	if err != nil {
		return false, err
	}
	current, err := s.v.fs.GetAttr(s.v.ctx, s.v.cred, live)
	if err != nil {
		return false, unlessGone(err)
	}
	return s.compare(&a, &current, u.src)
}

func (s *snapshot) unmappedObject(u unmapped, overwrite bool) error {
	v := s.v
	switch live, err := s.liveObject(u); {
	case err != nil || live != 0 && live == inodeIn(live, u.inode):
		return err
	case live != 0 && !overwrite:
		return refuse(ashlar.Exist)
	case live != 0:
		if refused, err := s.compareObject(u, live); refused || err != nil {
			return err
		}
	}
	a, err := v.fs.GetAttr(v.ctx, v.cred, u.inode)
	if err != nil {
		return err
	}
	hidden := entry{u.bucket.Root, s.tempPrefix + newTag()}
	return s.fileThen(&a, u.src, hidden, func() error {
		done, err := s.publish(&a, hidden, u.key)
		if err == nil && !done {
			return ashlar.E("", ashlar.Conflict, "", errors.New("the key now belongs to another bucket"))
		}
		return err
	})
}
