package bucket

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The work of one DeleteBucket. Its writes must fit into one log entry.
const (
	purgeEntriesMax = 256
	purgeUploadsMax = 16
	purgeBytesMax   = 256 << 10
)

// deleteBucket evaluates wire.DeleteBucket.
func (b *bucketOp) deleteBucket(m *wire.DeleteBucket) (*wire.DeleteBucketReply, error) {
	switch {
	case b.root.Entries > 0 && (!m.KeepFiles || b.Settings.ObjectLock):
		return nil, b.ns.Fail(ashlar.NotEmpty, wire.SubjectKey)
	case b.Versions+b.Unmapped > 0 && !m.Purge:
		return nil, b.ns.Fail(ashlar.NotEmpty, wire.SubjectVersion)
	}
	b.ns.Log(b.ns.Name).Text(b.name)
	if err := b.purge(); err != nil {
		return nil, err
	}
	if b.Versions+b.Unmapped+b.Uploads > 0 {
		return &wire.DeleteBucketReply{}, nil
	}
	h := b.ns.ProtectionOf(b.root)
	h.BucketRoot = false
	b.ns.SetProtection(b.root, h)
	b.ns.Put(b.root)
	if err := b.releaseRoot(); err != nil {
		return nil, err
	}
	if err := dropBucketCopy(b.ns, &b.Bucket); err != nil {
		return nil, err
	}
	b.Bucket = Bucket{}
	return &wire.DeleteBucketReply{Done: true}, nil
}

// purge deletes a bounded part of one index.
func (b *bucketOp) purge() error {
	switch {
	case b.Uploads > 0:
		for _, e := range b.firstEntries(key.KindUpload, b.ns.Steps(purgeUploadsMax)) {
			b.ns.Env.Discarded.AddKey(b.uploadKey(e.key, ashlar.Inode(e.number)))
			if err := b.endUpload(e.key, ashlar.Inode(e.number), reapPartsMax/purgeUploadsMax); err != nil {
				return err
			}
		}
		return nil
	case b.Versions > 0:
		return b.purgeVersions(key.KindVersion, b.decodeVersion)
	}
	return b.purgeVersions(key.KindUnmapped, func(e indexEntry) (*version, error) {
		i, err := b.decodeUnmapped(e.value)
		return &version{inode: i, at: inUnmapped}, err
	})
}

// purgeVersions deletes the first versions of an index.
func (b *bucketOp) purgeVersions(kind key.Kind, decode func(indexEntry) (*version, error)) error {
	written := 0 // an upper bound, in bytes
	for _, e := range b.firstEntries(kind, b.ns.Steps(purgeEntriesMax)) {
		v, err := decode(e)
		if err == nil {
			s := &slot{key: e.key}
			b.discarded().addVersions(s, v)
			err = b.erase(s, v, false)
		}
		if err != nil {
			return err
		}
		written += 512 + 6*len(e.key) // three index keys, in which a byte may be escaped
		if v.inode != nil {
			written += int(v.inode.Xattrs) * (32 + ashlar.XattrNameMax)
		}
		if written > purgeBytesMax {
			break
		}
	}
	return nil
}

// releaseRoot removes the directory of a deleted bucket, if the bucket owns it and it is empty.
func (b *bucketOp) releaseRoot() error {
	var l namespace.Listed
	if _, err := key.Load(b.ns.Tx, key.Cookie(b.root.Parent, b.root.Cookie), &l); err != nil {
		return err
	}
	b.discarded().deletesBucket(b.root.Parent, l.Name)
	if !b.OwnsDirectory || b.root.Entries > 0 {
		return nil
	}
	parent, err := b.ns.Inode(b.root.Parent)
	if err != nil {
		return err
	}
	b.ns.RemoveDirectory(parent, l.Name, b.root)
	return nil
}
