package bucket

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file reads the S3 state of a file or directory as of a snapshot.

// KeyAt returns the root of the innermost bucket that has a named inode in a snapshot, or in the live volume
// for 0, and the inode's path in that bucket. The root is 0 outside buckets.
func KeyAt(o *namespace.Op, i *namespace.Inode, snapshot uint64) (root ashlar.Inode, path string) {
	for namespace.HasName(i) {
		if i.Attr.Type == ashlar.TypeDir && o.Snapshots().ProtectionAt(i.Attr.Inode, snapshot).BucketRoot {
			return i.Attr.Inode, path
		}
		var l namespace.Listed
		if namespace.IsVolumeRoot(i) || !o.Snapshots().LoadAt(key.Cookie(i.Parent, i.Cookie), snapshot, &l) {
			break
		}
		if i.Attr.Type == ashlar.TypeDir {
			l.Name += "/"
		}
		parent, err := o.Snapshots().InodeAt(i.Parent, snapshot)
		i, path, o.Damage = parent.Inode, l.Name+path, cmp.Or(o.Damage, err)
	}
	return 0, ""
}

// recordAt is loadRecord for an inode of a snapshot.
func recordAt(o *namespace.Op, i *namespace.Inode, snapshot uint64) (r objectRecord, own bool) {
	var x namespace.Xattr
	if i.Xattrs > 0 {
		o.Snapshots().LoadAt(key.Xattr(i.Attr.Inode, namespace.ObjectXattr), snapshot, &x)
	}
	return recordOf(&i.Attr, x.Value)
}

// keepsContent reports whether a live file has the bytes that it has in a snapshot.
func keepsContent(o *namespace.Op, ino ashlar.Inode, snapshot uint64) bool {
	now, errNow := o.Snapshots().InodeAt(ino, 0)
	past, errPast := o.Snapshots().InodeAt(ino, snapshot)
	o.Damage = cmp.Or(o.Damage, errNow, errPast)
	return namespace.SameContent(now, past)
}

// pastObject returns an inode of a snapshot with its live number, and the ID of the snapshot.
func pastObject(o *namespace.Op, ino ashlar.Inode) (*namespace.Inode, uint64, error) {
	if !wire.InSnapshot(ino) {
		return nil, 0, o.Reject(ashlar.Invalid, "the file is not in a snapshot")
	}
	s, err := o.Snapshots().SnapshotOf(ino)
	if s == nil {
		return nil, 0, cmp.Or(err, o.Fail(ashlar.Stale, ""))
	}
	p, err := o.Snapshots().InodeAt(key.Live(ino), s.ID)
	if p.Inode == nil {
		return nil, 0, cmp.Or(err, o.Fail(ashlar.Stale, ""))
	}
	return p.Inode, s.ID, nil
}

// objectAt returns the S3 state of an inode of a snapshot, or nil if the inode is not part of a bucket there.
func objectAt(o *namespace.Op, i *namespace.Inode, snapshot uint64) *savedObject {
	a, h := &i.Attr, o.Snapshots().ProtectionAt(i.Attr.Inode, snapshot)
	if a.Type != ashlar.TypeFile && a.Type != ashlar.TypeDir || h.BucketRoot {
		return nil
	}
	s := &savedObject{Size: a.Size, Lock: h.Lock, Implicit: a.Type == ashlar.TypeDir && a.Flags&namespace.ImplicitDir != 0}
	s.Record, s.Own = recordAt(o, i, snapshot)
	s.Record.Inode = a.Inode
	if !s.Own && h.Entries == 0 && !inBucketAt(o, i, snapshot) {
		return nil
	}
	return s
}

// linksChecked bounds the hard links of a file that inBucketAt reads.
const linksChecked = 16

// inBucketAt reports whether one of the first names of an inode lies in a bucket in a snapshot.
func inBucketAt(o *namespace.Op, i *namespace.Inode, snapshot uint64) bool {
	if root, _ := KeyAt(o, i, snapshot); root != 0 || i.Attr.Type == ashlar.TypeDir || i.Attr.Nlink < 2 {
		return root != 0
	}
	links, _, err := namespace.PageAt(o.Tx, key.Link(i.Attr.Inode, 0, 0), snapshot, linksChecked)
	o.Damage = cmp.Or(o.Damage, err)
	return slices.ContainsFunc(slices.Sorted(maps.Keys(links)), func(k string) bool {
		link := *i
		link.Parent, link.Cookie = ashlar.Inode(key.Tail64([]byte(k), 1)), key.Tail64([]byte(k), 2)
		root, _ := KeyAt(o, &link, snapshot)
		return root != 0
	})
}

// GetSavedObject evaluates wire.GetSavedObject.
func GetSavedObject(o *namespace.Op, m *wire.GetSavedObject) (wire.Message, error) {
	o.Name = "read object"
	i, snapshot, err := pastObject(o, m.Inode)
	if err != nil {
		return nil, err
	}
	reply := &wire.SavedObject{Entries: o.Snapshots().ProtectionAt(i.Attr.Inode, snapshot).Entries}
	if s := objectAt(o, i, snapshot); s != nil {
		s.setHeadersAndTags(nil, nil) // a copy has them in ObjectXattr
		reply.Value = key.Encode(s)
	}
	return reply, o.Damage
}
