package repository

import (
	"context"
	"errors"
	"maps"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// bucketPart is a directory within a bucket. Its stream gets a state directory, as if it were a bucket itself.
type bucketPart struct {
	state  ashlar.Inode // the state directory of the bucket
	prefix string       // the key of the directory
	isGone bool         // only the old versions and unmapped objects exist, so the root is the bucket's directory
}

// chooseWithVersions is chooseWithObjects for [ReadOptions.Versions].
func (rd *Reader) chooseWithVersions(p string) (string, error) {
	top := path.Clean("/" + p)
	entries, err := rd.lookup(top)
	isGone := errors.Is(err, ashlar.NotExist)
	if err != nil && !isGone {
		return p, err
	}
	if n := len(entries); n > 0 && entries[n-1].Type != ashlar.TypeDir {
		return p, cmderr.Usagef("--versions needs a directory in --path; to restore one old version, give the path that `ashlar backup ls` shows for it")
	}
	var state string // of the innermost bucket
	var included, all int
	err = rd.eachObject(top, func(_ ashlar.Inode, file string, o Object) error {
		if dir := path.Dir(file); dir != state { // outer buckets come first
			state, included = dir, 0
		}
		if all++; len(o.Path) > len(top)+1 {
			included++
		}
		return nil
	})
	bucket := path.Dir(state)
	if err != nil {
		return p, err
	} else if included == 0 || bucket == top {
		return rd.chooseWithObjects(p)
	}
	if entries, err = rd.lookup(state); err != nil {
		return p, err
	}
	rd.omitted = all - included
	rd.part = &bucketPart{entries[len(entries)-1].Inode, strings.TrimPrefix(top[len(bucket):], "/") + "/", isGone}
	if err := rd.describePart(top); err != nil {
		return p, err
	}
	if isGone {
		return top + "\x00", rd.choose(bucket)
	}
	return top + "\x00", rd.choose(top) // the suffix gives the stream its own numbering
}

// describePart completes the header for the part at a path.
func (rd *Reader) describePart(top string) error {
	state, err := rd.file(rd.part.state)
	if err != nil {
		return err
	}
	rd.header.Buckets = maps.Clone(rd.header.Buckets)
	for _, x := range state.attributes[0].Xattrs {
		if x.Name == wire.SavedBucketXattr {
			delete(rd.header.Buckets, string(x.Value))
		}
	}
	for n := 0; err == nil; n++ {
		rd.header.PartState = wire.BucketStateName(n)
		_, err = rd.lookup(path.Join(top, rd.header.PartState))
	}
	if errors.Is(err, ashlar.NotExist) {
		return nil
	}
	return err
}

// partEntries sends the entries of the root of a part, and then its state directory.
func (w *walker) partEntries(ctx context.Context) error {
	state, err := w.file(w.part.state)
	if err == nil && !w.part.isGone {
		err = w.entries(ctx, w.header.Root)
	}
	if err == nil {
		err = w.send(stream.Record{Kind: stream.Create, Inode: w.part.state, Dir: w.header.Root, Name: w.header.PartState, Type: ashlar.TypeDir})
	}
	if err != nil {
		return err
	}
	var decoder stream.EntryDecoder
	err = w.index.entries(w.part.state, func(e *item) error {
		if e.Name == stream.BucketStateFile {
			return w.entry(ctx, e)
		}
		entry, _ := decoder.Add(e.Name)
		if entry == nil || !strings.HasPrefix(entry.Key, w.part.prefix) {
			return nil
		}
		entry.Key = entry.Key[len(w.part.prefix):]
		for _, e.Name = range stream.EntryNames(entry) {
			if err := w.entry(ctx, e); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return w.attributes(state)
}
