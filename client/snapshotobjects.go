package client

import (
	"errors"
	"path"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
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

// unmappedObjects restores the objects below a path whose keys are not paths, if their bucket still exists.
func (v restore) unmappedObjects(from VolumeSnapshot, name string, o RestoreOptions) error {
	saved, _, err := state.SavedBuckets(v.ctx, v.c.do, v.fs.Volume().ID, from.ID)
	if err != nil || len(saved) == 0 {
		return unlessRefused(err)
	}
	live, err := v.c.Admin().Buckets(v.ctx)
	if err != nil {
		return err
	}
	dirs, top := map[uint64]string{}, asPrefix(name)
	for _, b := range live {
		dirs[b.ID] = asPrefix(b.Path)
	}
	s := v.newSnapshot(o.Restored)
	s.overwrite = true
	return s.withTempNames(func() error {
		return s.inParallel(func(g *errgroup.Group) error {
			for _, b := range saved {
				dir, exists := dirs[b.ID]
				if !exists || !strings.HasPrefix(dir, top) && !strings.HasPrefix(top, dir) {
					continue
				}
				err := state.EachBucketEntry(v.ctx, v.c.do, wire.ListBucketEntries{Volume: v.fs.Volume().ID, Root: b.Root, To: from.ID}, func(page *wire.BucketEntryList) (bool, error) {
					for _, e := range page.Added {
						if e.Position != 0 { // only old versions follow
							return false, nil
						}
						if src := dir + e.Key; strings.HasPrefix(src, top) {
							g.Go(func() error { return pathError("restore", src, s.unmappedObject(from, &b, e, src[1:], o.Overwrite)) })
						}
					}
					return true, s.stopped()
				})
				if err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// asPrefix returns a path with a slash at both ends.
func asPrefix(name string) string { return strings.TrimSuffix(path.Join("/", name), "/") + "/" }

func (s *snapshot) unmappedObject(from VolumeSnapshot, b *wire.SavedBucket, e wire.BucketEntry, src string, overwrite bool) error {
	v := s.v
	var live wire.BucketObject
	err := v.c.do(v.ctx, &wire.GetObject{BucketRef: wire.BucketRef{Name: b.Name, ID: b.ID}, Key: e.Key}, &live)
	if err != nil && !errors.Is(err, ashlar.NotExist) || err == nil && !live.Marker && (!overwrite || live.Inode == e.Inode) {
		return err
	}
	a, err := v.fs.GetAttr(v.ctx, v.cred, inodeIn(from.Root, e.Inode))
	if err != nil {
		return err
	}
	hidden := entry{b.Root, s.tempPrefix + newTag()}
	return s.fileThen(&a, src, hidden, func() error {
		done, err := s.publish(&a, hidden, e.Key)
		if err == nil && !done {
			return ashlar.E("", ashlar.Conflict, "", errors.New("the key now belongs to another bucket"))
		}
		return err
	})
}
