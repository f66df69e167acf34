package bucket

import (
	"slices"
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// summary is a copy of the fields that a listing shows of an object, stored in order of name.
// Inodes are stored in order of creation, so without summaries a page of hashed keys would read
// a thousand scattered inodes.
//
// A current object has a summary only if S3 has written it and it has one name. Every change of its
// name, its content version or its S3 metadata deletes the summary. The listing then reads the inode.
// Files in a summarized directory are the exception: see directory.go. The summary of an old
// version never changes.
type summary struct {
	// Bucket is the ID of the bucket. A later bucket in the same directory does not trust the summary.
	// It is 0 if the summary was written for a summarized directory.
	Bucket   uint64
	Inode    ashlar.Inode
	Size     uint64
	Modified int64
	Info     wire.ObjectInfo // without tags, and with no header but versionHeader
}

// versionHeader holds the version ID in the summary of a current object.
const versionHeader = "version"

func newSummary(bucket uint64, i *namespace.Inode, r *objectRecord) *summary {
	s := &summary{Bucket: bucket, Inode: i.Attr.Inode, Size: i.Attr.Size, Modified: i.Attr.Mtime, Info: r.Info}
	s.Info.Headers, s.Info.Tags = nil, nil
	return s
}

func (s *summary) setVersion(id wire.VersionID) {
	s.Info.Headers = []wire.Pair{{Name: versionHeader, Value: strconv.FormatUint(uint64(id), 16)}}
}

// version returns the version ID of a current object, if its summary has it.
func (s *summary) version() (_ wire.VersionID, ok bool) {
	if len(s.Info.Headers) != 1 || s.Info.Headers[0].Name != versionHeader {
		return 0, false
	}
	n, err := strconv.ParseUint(s.Info.Headers[0].Value, 16, 64)
	return wire.VersionID(n), err == nil
}

// object returns the entry of a listing, without its version.
func (s *summary) object(name string) wire.BucketObject {
	return wire.BucketObject{Key: name, Size: s.Size, Modified: s.Modified, Info: s.Info, Inode: s.Inode}
}

func (s *summary) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &s.Bucket)
	wire.U64(c, &s.Inode)
	wire.U64(c, &s.Size)
	wire.I64(c, &s.Modified)
	s.Info.Fields(c)
}

// storeSummary writes the summary of the file at the path of a slot. It comes after storeRecord.
func (b *bucketOp) storeSummary(s *slot, i *namespace.Inode, r *objectRecord) {
	if i.Attr.Nlink != 1 {
		return
	}
	sum := newSummary(b.ID, i, r)
	if r.Version != wire.LatestVersion && !b.hasOldVersion(s.key, r.Version) { // otherwise freeID chooses the ID
		sum.setVersion(r.Version)
	}
	b.ns.Tx.Set(key.Summary(s.dir().Attr.Inode, s.name), key.EncodeSize(sum, 160))
}

// versionSummaryKey returns the key of the summary of an old version.
func (b *bucketOp) versionSummaryKey(name string, position uint64) []byte {
	return key.Indexed(key.KindVersionSummary, b.Root, name, ^position)
}

// applySummary gives an old version the time and the ETag that listings show. A program that still
// has the file open can set its modification time, which would otherwise change both.
func (b *bucketOp) applySummary(name string, v *version) error {
	var s summary
	ok, err := key.Load(b.ns.Tx, b.versionSummaryKey(name, v.position), &s)
	if ok {
		s.Info.Headers, s.Info.Tags = v.record.Info.Headers, v.record.Info.Tags
		v.record.Info, v.record.Modified = s.Info, s.Modified
	}
	return err
}

// addSummaries attaches their summaries to the entries in the batch of a frame.
func (c *treeCursor) addSummaries(f *treeFrame) error {
	rest, dir := f.batch, f.dir.Attr.Inode
	trusted, summarized, err := summarizedBelow(c.b.ns, dir)
	if err != nil {
		return err
	}
	nameOf := func(e *treeEntry) string { return e.key[len(f.base):] }
	start := len(key.Summary(dir, ""))
	lo, hi := key.Summary(dir, nameOf(&rest[0])), key.Summary(dir, nameOf(&rest[len(rest)-1])+"\x00")
	c.b.ns.Tx.Scan(lo, hi, func(k, v []byte) bool {
		for len(rest) > 1 && nameOf(&rest[0]) < string(k[start:]) {
			rest = rest[1:]
		}
		s, name := new(summary), nameOf(&rest[0])
		if err = key.Decode(v, s); err == nil && (s.Bucket == c.b.ID || name < trusted) && s.Inode == rest[0].Inode && name == string(k[start:]) {
			rest[0].summary = s
		}
		return err == nil
	})
	lacking := func(e treeEntry) bool { return e.Type == ashlar.TypeFile && e.summary == nil }
	if request := c.b.ns.Env.Summarize; request != nil && !summarized && f.dir.Entries >= uint64(c.b.ns.Steps(namespace.SummarizedMin)) && slices.ContainsFunc(f.batch, lacking) {
		request(dir)
	}
	return err
}
