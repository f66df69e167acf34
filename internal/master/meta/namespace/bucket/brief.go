package bucket

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A brief listing avoids scattered reads of inodes. It takes each entry from its summary, and reads
// the files without a summary together, in the order in which they are stored.

// unreadFile is an entry of a page that has only its key so far.
type unreadFile struct {
	inode ashlar.Inode
	index int
}

// listFile lists a file that is the only current object of its key.
func (l *lister) listFile(k listedKey) error {
	e := k.tree
	if s := e.summary; s != nil {
		o, known := s.object(e.key), true
		o.Version, o.Latest = wire.NullVersion, true
		if l.showsVersions() {
			o.Version, known = s.version()
			if known && k.indexed && s.Bucket != l.ID { // storeSummary has not checked that the ID is free
				known = !l.hasOldVersion(e.key, o.Version)
			}
		}
		if known {
			return l.emit(o)
		}
	}
	err := l.emit(wire.BucketObject{Key: e.key, Version: wire.NullVersion, Latest: true})
	if err == nil {
		l.unread = append(l.unread, unreadFile{e.Inode, len(l.page.Objects) - 1})
	}
	return err
}

// showsVersions reports whether the entries need version IDs other than the null version.
func (l *lister) showsVersions() bool { return l.m.Of == wire.ListVersions && l.versioned() }

// readFiles completes the entries that listFile found no summary for.
func (l *lister) readFiles() error {
	slices.SortFunc(l.unread, func(a, b unreadFile) int { return cmp.Compare(a.inode, b.inode) })
	for _, u := range l.unread {
		var v version
		var err error
		if v.inode, err = l.ns.Child(u.inode); err != nil {
			return err
		}
		if v.record, _, err = loadRecord(l.ns, v.inode); err != nil {
			return err
		}
		o := &l.page.Objects[u.index]
		o.Size, o.Modified, o.Info = v.inode.Attr.Size, v.record.Modified, v.record.Info
		o.Info.Headers, o.Info.Tags = nil, nil
		if l.showsVersions() {
			o.Version = l.freeID(o.Key, &v, 0)
		}
	}
	return nil
}

// describeOld returns the entry of a listing for an old version or a delete marker.
func (l *lister) describeOld(e *indexEntry) (o wire.BucketObject, err error) {
	found := l.summaries.seek(e.key, e.number)
	if found == nil || found.key != e.key || found.number != e.number {
		v, err := l.decodeVersion(*e)
		if err != nil {
			return o, err
		}
		return l.describe(e.key, v), nil
	}
	var old oldVersion
	var s summary
	if err := key.Decode(e.value, &old); err != nil {
		return o, err
	}
	if err := key.Decode(found.value, &s); err != nil {
		return o, err
	}
	o = s.object(e.key)
	o.Version = old.ID
	return o, nil
}
