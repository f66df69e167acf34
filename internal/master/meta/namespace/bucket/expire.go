package bucket

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// expireObject evaluates wire.ExpireObject. A lifecycle rule never has the privileges of root.
func (b *bucketOp) expireObject(m *wire.ExpireObject) (*wire.Empty, error) {
	var rules key.DocumentRecord
	if _, err := key.Load(b.ns.Tx, key.Document(m.RulesDocument), &rules); err != nil {
		return nil, err
	}
	if rules.Version != m.RulesVersion {
		return nil, b.ns.Reject(ashlar.Conflict, "the configuration of the bucket has changed")
	}
	b.ns.Unprivileged = true
	if m.Upload {
		return b.abortUpload(&wire.AbortUpload{UploadRef: wire.UploadRef{BucketRef: m.BucketRef, Key: m.Key, Upload: ashlar.Inode(m.Version)}})
	}
	s, current, err := b.openKey(m.Key)
	if err != nil {
		return nil, err
	}
	v, err := b.findVersion(s, current, m.Version)
	if err != nil || v == nil {
		return nil, cmp.Or(err, b.ns.Fail(ashlar.NotExist, wire.SubjectKey))
	}
	// Of two current objects, the older one counts as noncurrent.
	newer := int(m.Newer) - max(len(current)-1, 0)
	if o := b.describe(m.Key, v); o.Superseded != m.Superseded || m.HasTags && !slices.Equal(o.Info.Tags, m.Tags) || !b.hasNewerFiles(m.Key, v, newer) {
		return nil, b.ns.Reject(ashlar.Conflict, "the lifecycle rule may no longer apply to the version")
	}
	_, err = b.deleteObject(&m.DeleteObject)
	return &wire.Empty{}, err
}

// hasNewerFiles reports whether at least n old versions of a key are newer than v. Delete markers do not count.
func (b *bucketOp) hasNewerFiles(name string, v *version, n int) bool {
	if n > 0 && v.at == inVersions {
		lo, _ := key.IndexRange(key.KindVersion, b.Root, name)
		b.ns.Tx.Scan(lo, key.Indexed(key.KindVersion, b.Root, name, ^v.position), func(_, value []byte) bool {
			var old oldVersion
			if b.ns.Damage = cmp.Or(b.ns.Damage, key.Decode(value, &old)); old.Inode != 0 {
				n--
			}
			return n > 0
		})
	}
	return n <= 0
}
