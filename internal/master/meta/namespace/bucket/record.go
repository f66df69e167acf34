package bucket

import (
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// partTableXattr has the sizes and checksums of the parts of an object. Tools that copy attributes carry it and
// ObjectXattr to other files, so nothing in them is trusted without a check.
const partTableXattr = "trusted.ashlar.s3.parts"

// emptyETag is the MD5 digest of no bytes.
const emptyETag = "d41d8cd98f00b204e9800998ecf8427e"

// objectRecord is the value of ObjectXattr.
type objectRecord struct {
	// Inode and Content say for which file and content version the record was written.
	Inode    ashlar.Inode
	Content  uint64
	Version  wire.VersionID
	Modified int64 // of a folder, whose directory changes with every name in it
	Arrived  int64 // see wire.BucketObject.Arrived
	Info     wire.ObjectInfo
}

func (r *objectRecord) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &r.Inode)
	wire.U64(c, &r.Content)
	wire.U64(c, &r.Version)
	wire.I64(c, &r.Modified)
	wire.I64(c, &r.Arrived)
	r.Info.Fields(c)
}

// loadRecord returns the S3 metadata of a file or directory, corrected for changes by other
// protocols. own reports that S3 wrote a record for this inode.
func loadRecord(o *namespace.Op, i *namespace.Inode) (r objectRecord, own bool, err error) {
	x, _, err := o.FindXattr(i, namespace.ObjectXattr)
	if err != nil {
		return r, false, err
	}
	r, own = recordOf(&i.Attr, x.Value)
	return r, own, nil
}

// recordOf is loadRecord for the value of ObjectXattr, which is empty if there is none.
func recordOf(a *ashlar.Attr, value []byte) (r objectRecord, own bool) {
	if len(value) > 0 && key.Decode(value, &r) != nil {
		r = objectRecord{}
	}
	switch own = r.Inode == a.Inode; {
	case !own && a.Type == ashlar.TypeFile:
		r.Version = generatedID(a)
	case !own || r.Version == wire.LatestVersion:
		r.Version = wire.NullVersion
	}
	switch {
	case a.Type == ashlar.TypeDir && own:
		return r, own
	case a.Type == ashlar.TypeDir:
		r.Info, r.Arrived = wire.ObjectInfo{ETag: emptyETag, Headers: r.Info.Headers, Tags: r.Info.Tags}, a.Ctime
	case !own || r.Content != a.Version:
		// The dash tells clients that this ETag is not an MD5 digest.
		etag := strconv.FormatUint(uint64(a.Inode), 10) + "-" + strconv.FormatUint(a.Version, 10)
		r.Info, r.Arrived = wire.ObjectInfo{ETag: etag, Headers: r.Info.Headers, Tags: r.Info.Tags}, a.Ctime
	}
	if !own || r.Content != a.Version { // an ACL publishes only the content for which a key has set it
		r.Info.SetPublic(false)
	}
	r.Modified = a.Mtime
	return r, own
}

// generatedID returns the version ID of a file without a record of its own. It changes with the file's content.
func generatedID(a *ashlar.Attr) wire.VersionID {
	const bits = 64 - ashlar.PartitionBits - 1
	const spread = 0x9e3779b97f4a7c15 // Fibonacci hashing
	return wire.VersionID(1<<bits | (uint64(a.Inode)*spread>>(64-bits)+a.Version)&(1<<bits-1))
}

// isOrdered reports whether an ID comes from the counter, so that it tells the age of its version. The
// null version and generated IDs are lower than all such IDs.
func isOrdered(id wire.VersionID) bool { return ashlar.PartitionOf(ashlar.Inode(id)) != 0 }

// storeRecord writes the S3 metadata of an inode for its current content. The caller writes the inode.
func storeRecord(o *namespace.Op, i *namespace.Inode, r *objectRecord) {
	r.Inode, r.Content = i.Attr.Inode, i.Attr.Version
	o.ReplaceXattr(i, namespace.ObjectXattr, key.EncodeSize(r, 192))
}

// VersionOf returns the version ID in the S3 metadata of a file.
func VersionOf(o *namespace.Op, i *namespace.Inode) (wire.VersionID, error) {
	r, _, err := loadRecord(o, i)
	return r.Version, err
}
