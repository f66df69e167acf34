package namespacetest

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// bucketCensus is the part of a census that concerns buckets. It decodes the records as
// docs/internals/format/metadata.md describes them.
type bucketCensus struct {
	records     map[ashlar.Inode]*bucket.Bucket // by root
	indexed     map[bucketIndex]uint64
	holds       map[ashlar.Inode]protectionRecord
	entries     map[ashlar.Inode]uint32 // references from the indexes of versions and unmapped keys
	uploadFiles map[ashlar.Inode]uint32 // references from uploads and parts
	uploads     map[ashlar.Inode]bool   // unfinished or ended
	withParts   map[ashlar.Inode]bool
	xattrs      map[ashlar.Inode]uint32
}

type bucketIndex struct {
	root ashlar.Inode
	kind key.Kind
}

type protectionRecord struct {
	entries uint32
	root    bool
	lock    wire.ObjectLock
}

func newBucketCensus() *bucketCensus {
	return &bucketCensus{
		map[ashlar.Inode]*bucket.Bucket{}, map[bucketIndex]uint64{}, map[ashlar.Inode]protectionRecord{}, map[ashlar.Inode]uint32{},
		map[ashlar.Inode]uint32{}, map[ashlar.Inode]bool{}, map[ashlar.Inode]bool{}, map[ashlar.Inode]uint32{},
	}
}

func (c *census) takeBucket(tx key.Tx, k, v []byte) {
	b, kind, d := c.buckets, key.Kind(k[2]), wire.Decoder(v)
	var ino ashlar.Inode
	var number uint64
	var flag bool
	if kind == key.KindXattr {
		if _, deleted := tx.Get(key.LeftXattrs(key.Owner(k))); !deleted {
			b.xattrs[key.Owner(k)]++
		}
	}
	if kind == key.KindBucket {
		r := new(bucket.Bucket)
		r.Fields(d)
		b.records[r.Root] = r
	}
	if kind == key.KindSummary {
		key.Version(d, 1)
		wire.U64(d, &number)
		wire.U64(d, &ino)
		var entry namespace.Dentry
		if ok, _ := key.Load(tx, key.Dentry(ashlar.Inode(key.Tail64(k, 0)), string(key.Tail(k)[8:])), &entry); !ok || entry.Inode != ino {
			c.wrong("%s has outlived its name", key.String(k))
		}
	}
	if kind == key.KindVersionSummary {
		name, inverted := key.IndexedParts(k)
		if _, ok := tx.Get(key.Indexed(key.KindVersion, ashlar.Inode(key.Tail64(k, 0)), name, inverted)); !ok {
			c.wrong("%s has outlived its version", key.String(k))
		}
	}
	if kind < key.KindProtection || kind > key.KindEndedUpload {
		return
	}
	first := ashlar.Inode(key.Tail64(k, 0))
	if kind >= key.KindUnmapped && kind <= key.KindUpload {
		b.indexed[bucketIndex{first, kind}]++
	}
	switch key.VersionSince(d, 1, 2); kind {
	case key.KindProtection:
		var h protectionRecord
		wire.U32(d, &h.entries)
		wire.Bool(d, &h.root)
		wire.Bool(d, &flag)
		wire.Bool(d, &flag)
		wire.U64(d, &ino)
		h.lock.Fields(d)
		b.holds[first] = h
	case key.KindUnmapped:
		wire.U64(d, &ino)
		b.entries[ino]++
	case key.KindVersion:
		wire.U64(d, &number)
		wire.U64(d, &ino)
		b.entries[ino]++
		name, inverted := key.IndexedParts(k)
		if position, _, _ := key.LoadNumber(tx, key.Indexed(key.KindVersionID, first, name, number)); position != ^inverted {
			c.wrong("%s is not found by its ID", key.String(k))
		}
	case key.KindUpload:
		_, id := key.IndexedParts(k)
		b.uploads[ashlar.Inode(id)] = true
		b.uploadFiles[ashlar.Inode(id)]++
	case key.KindPart:
		var p wire.Part
		wire.U64(d, &number)
		p.Fields(d)
		b.withParts[first] = true
		b.uploadFiles[p.Inode]++
	case key.KindEndedUpload:
		b.uploads[first] = true
	}
	if d.Err() != nil {
		c.wrong("%s: %v", key.String(k), d.Err())
	}
}

// checkBuckets checks N-8, and the counts in the records of buckets and inodes.
func (c *census) checkBuckets() {
	b := c.buckets
	for root, r := range b.records {
		for kind, want := range map[key.Kind]uint64{key.KindUnmapped: r.Unmapped, key.KindVersion: r.Versions, key.KindVersionID: r.Versions, key.KindUpload: r.Uploads} {
			if got := b.indexed[bucketIndex{root, kind}]; got != want {
				c.wrong("bucket %d counts %d entries of kind %x, has %d", Short(root), want, kind, got)
			}
		}
		if i := c.inodes[root]; i == nil || i.Attr.Nlink == 0 {
			c.wrong("bucket %d has no directory", Short(root))
		}
	}
	for index := range b.indexed {
		if b.records[index.root] == nil {
			c.wrong("%d has an index and is no bucket", Short(index.root))
		}
	}
	for _, references := range []map[ashlar.Inode]uint32{b.entries, b.uploadFiles, b.xattrs} {
		for ino := range references {
			if ino != 0 && c.inodes[ino] == nil {
				c.wrong("N-8: a record refers to the missing inode %d", Short(ino))
			}
		}
	}
	for ino := range b.holds {
		if c.inodes[ino] == nil {
			c.wrong("N-8: the missing inode %d has a hold", Short(ino))
		}
	}
	for id := range b.withParts {
		if !b.uploads[id] {
			c.wrong("N-8: the missing upload %d has parts", Short(id))
		}
	}
	for ino, i := range c.inodes {
		c.checkProtection(ino, i)
	}
}

func (c *census) checkProtection(ino ashlar.Inode, i *namespace.Inode) {
	b := c.buckets
	h, held := b.holds[ino]
	switch {
	case held != (i.Attr.Flags&ashlar.Held != 0), h.entries != b.entries[ino], h.root != (b.records[ino] != nil):
		c.wrong("N-8: inode %d has the flags %b, the hold %+v and %d index entries", Short(ino), i.Attr.Flags, h, b.entries[ino])
	case (h.lock.Mode != wire.NoRetention || h.lock.LegalHold == wire.LegalHoldOn || b.uploadFiles[ino] > 0) && !i.Attr.IsWriteOnce():
		c.wrong("inode %d is locked or in an upload, and can be written", Short(ino))
	case c.orphans[ino] && i.Attr.Nlink+b.entries[ino]+b.uploadFiles[ino] > 0:
		c.wrong("N-8: the orphan %d is in use", Short(ino))
	case b.uploadFiles[ino] > 0 && i.Attr.Nlink+b.entries[ino]+b.uploadFiles[ino] > 1:
		c.wrong("N-8: the file %d of an upload has another use", Short(ino))
	case i.Xattrs != b.xattrs[ino]:
		c.wrong("inode %d counts %d extended attributes, has %d", Short(ino), i.Xattrs, b.xattrs[ino])
	}
}
