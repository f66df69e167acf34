package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// summary is a copy of the fields that a listing shows of an object, stored in order of name.
// Inodes are stored in order of creation, so without summaries a page of hashed keys would read
// a thousand scattered inodes.
//
// Only a file that S3 has written, and that has one name, has a summary. Every change of its name,
// its content version or its S3 metadata deletes the summary. The listing then reads the inode.
type summary struct {
	// Bucket is the ID of the bucket. After a bucket is removed, an older release may change its
	// files without deleting their summaries, so a later bucket must not trust them.
	Bucket   uint64
	Inode    ashlar.Inode
	Size     uint64
	Modified int64
	Info     wire.ObjectInfo // without headers and tags
}

// Fields implements key.Record.
func (s *summary) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &s.Bucket)
	wire.U64(c, &s.Inode)
	wire.U64(c, &s.Size)
	wire.I64(c, &s.Modified)
	wire.CodeObjectInfo(c, &s.Info)
}

// storeSummary writes the summary of the file at the path of a slot. It comes after storeRecord.
func (b *bucketOp) storeSummary(s *slot, i *Inode, r *objectRecord) {
	if i.Attr.Nlink != 1 {
		return
	}
	sum := &summary{Bucket: b.ID, Inode: i.Attr.Inode, Size: i.Attr.Size, Modified: i.Attr.Mtime, Info: r.Info}
	sum.Info.Headers, sum.Info.Tags = nil, nil
	b.tx.Set(key.Summary(s.dir().Attr.Inode, s.name), key.EncodeSize(sum, 160))
}

// dropSummary deletes the summary of a file, if it has one. It comes before a change of its name.
func (o *op) dropSummary(i *Inode) {
	if o.known != nil || i.Attr.Type != ashlar.TypeFile || i.Xattrs == 0 || i.Attr.Nlink != 1 {
		return
	}
	var name Listed
	ok, err := key.Load(o.tx, key.Cookie(i.Parent, i.Cookie), &name)
	if err != nil {
		o.damage = err
	}
	if !ok || name.Inode != i.Attr.Inode {
		return
	}
	k := key.Summary(i.Parent, name.Name)
	if _, ok := o.tx.Get(k); ok {
		o.tx.Delete(k)
	}
}

// addSummaries attaches their summaries to the entries in the batch of a frame.
func (c *treeCursor) addSummaries(f *treeFrame) (err error) {
	rest, dir := f.batch, f.dir.Attr.Inode
	nameOf := func(e *treeEntry) string { return e.key[len(f.base):] }
	start := len(key.Summary(dir, ""))
	lo, hi := key.Summary(dir, nameOf(&rest[0])), key.Summary(dir, nameOf(&rest[len(rest)-1])+"\x00")
	c.b.tx.Scan(lo, hi, func(k, v []byte) bool {
		for len(rest) > 1 && nameOf(&rest[0]) < string(k[start:]) {
			rest = rest[1:]
		}
		s := new(summary)
		if err = key.Decode(v, s); err == nil && s.Bucket == c.b.ID && s.Inode == rest[0].Inode && nameOf(&rest[0]) == string(k[start:]) {
			rest[0].summary = s
		}
		return err == nil
	})
	return err
}
