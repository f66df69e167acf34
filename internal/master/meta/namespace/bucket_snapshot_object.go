package namespace

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file reads the S3 state of a file or directory as of a snapshot.

// keyAt returns the root of the innermost bucket that has a named inode in a snapshot, or in the live volume
// for 0, and the inode's path in that bucket. The root is 0 outside buckets.
func (o snapshotOp) keyAt(i *Inode, snapshot uint64) (root ashlar.Inode, path string) {
	for hasName(i) {
		if i.Attr.Type == ashlar.TypeDir && o.holdAt(i.Attr.Inode, snapshot).BucketRoot {
			return i.Attr.Inode, path
		}
		var l Listed
		if isVolumeRoot(i) || !o.loadAt(key.Cookie(i.Parent, i.Cookie), snapshot, &l) {
			break
		}
		if i.Attr.Type == ashlar.TypeDir {
			l.Name += "/"
		}
		parent, err := o.inodeAt(i.Parent, snapshot)
		i, path, o.damage = parent.Inode, l.Name+path, cmp.Or(o.damage, err)
	}
	return 0, ""
}

// recordAt is loadRecord for an inode of a snapshot.
func (o snapshotOp) recordAt(i *Inode, snapshot uint64) (r objectRecord, own bool) {
	var x Xattr
	if i.Xattrs > 0 {
		o.loadAt(key.Xattr(i.Attr.Inode, recordXattr), snapshot, &x)
	}
	return recordOf(&i.Attr, x.Value)
}

// sameContent reports whether two states of a file have the same bytes. An ETag does not prove this, because
// a restore can give it to other bytes.
func sameContent(a, b pastInode) bool {
	return a.Inode != nil && b.Inode != nil && a.Attr.Size == b.Attr.Size && (a.Attr.Version == b.Attr.Version || a.data == b.data)
}

// keepsContent reports whether a live file has the bytes that it has in a snapshot.
func (o snapshotOp) keepsContent(ino ashlar.Inode, snapshot uint64) bool {
	now, errNow := o.inodeAt(ino, 0)
	past, errPast := o.inodeAt(ino, snapshot)
	o.damage = cmp.Or(o.damage, errNow, errPast)
	return sameContent(now, past)
}

// pastObject returns an inode of a snapshot with its live number, and the ID of the snapshot.
func (o snapshotOp) pastObject(ino ashlar.Inode) (*Inode, uint64, error) {
	if !wire.InSnapshot(ino) {
		return nil, 0, o.reject(ashlar.Invalid, "the file is not in a snapshot")
	}
	s, err := o.snapshotOf(ino)
	if s == nil {
		return nil, 0, cmp.Or(err, o.fail(ashlar.Stale, ""))
	}
	p, err := o.inodeAt(key.Live(ino), s.ID)
	if p.Inode == nil {
		return nil, 0, cmp.Or(err, o.fail(ashlar.Stale, ""))
	}
	return p.Inode, s.ID, nil
}

// objectAt returns the S3 state of an inode of a snapshot, or nil if the inode is not part of a bucket there.
func (o snapshotOp) objectAt(i *Inode, snapshot uint64) *savedObject {
	a, h := &i.Attr, o.holdAt(i.Attr.Inode, snapshot)
	if a.Type != ashlar.TypeFile && a.Type != ashlar.TypeDir || h.BucketRoot {
		return nil
	}
	s := &savedObject{Size: a.Size, Lock: h.Lock, Implicit: a.Type == ashlar.TypeDir && a.Flags&implicit != 0}
	s.Record, s.Own = o.recordAt(i, snapshot)
	s.Record.Inode = a.Inode
	if !s.Own && h.Entries == 0 && !o.inBucketAt(i, snapshot) {
		return nil
	}
	return s
}

// inBucketAt reports whether one of the first names of an inode lies in a bucket in a snapshot.
func (o snapshotOp) inBucketAt(i *Inode, snapshot uint64) bool {
	if root, _ := o.keyAt(i, snapshot); root != 0 || i.Attr.Type == ashlar.TypeDir || i.Attr.Nlink < 2 {
		return root != 0
	}
	links, _, err := pageAt(o.tx, key.Link(i.Attr.Inode, 0, 0), snapshot, scanPageMin)
	o.damage = cmp.Or(o.damage, err)
	return slices.ContainsFunc(slices.Sorted(maps.Keys(links)), func(k string) bool {
		link := *i
		link.Parent, link.Cookie = ashlar.Inode(key.Tail64([]byte(k), 1)), key.Tail64([]byte(k), 2)
		root, _ := o.keyAt(&link, snapshot)
		return root != 0
	})
}

// getSavedObject evaluates wire.GetSavedObject.
func (o snapshotOp) getSavedObject(m *wire.GetSavedObject) (wire.Message, error) {
	o.name = "read object"
	i, snapshot, err := o.pastObject(m.Inode)
	if err != nil {
		return nil, err
	}
	reply := &wire.SavedObject{Entries: o.holdAt(i.Attr.Inode, snapshot).Entries}
	if s := o.objectAt(i, snapshot); s != nil {
		s.setHeadersAndTags(nil, nil) // a copy has them in recordXattr
		reply.Value = key.Encode(s)
	}
	return reply, o.damage
}
