package bucket

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The directory of a new bucket is private, because the file protocols do not know who may use the bucket.
// It admits its owner and the users of the bucket's keys. S3 requests have passed the key's rights or the
// policy, so they see the permissions in wire.BucketACLXattr instead, until a user sets the mode or the ACL.

// makePrivate closes the new directory of a bucket. The caller writes the inode.
func makePrivate(o *namespace.Op, dir *namespace.Inode) {
	l := o.PermissionsOf(dir).OfOthers().ACL
	if l == nil {
		l = acl.FromMode(dir.Attr.Mode)
	}
	o.ReplaceXattr(dir, wire.BucketACLXattr, l.Encode())
	o.StoreACL(dir, acl.Access, nil)
	dir.Attr.Mode &^= 0o077
}

// setBucketUser evaluates wire.SetBucketUser.
func (b *bucketOp) setBucketUser(m *wire.SetBucketUser) (*wire.Empty, error) {
	const enter = namespace.MayRead | namespace.MayExec
	dir := b.root
	if b.ns.ACLOverS3(dir) == nil || m.Admit && !b.ns.PermissionsOverS3(dir).Allows(&ashlar.Cred{UID: m.UID, GID: m.GID}, enter) {
		return &wire.Empty{}, b.ns.Damage
	}
	users := slices.DeleteFunc(b.ns.PermissionsOf(dir).OfOthers().ACL, func(e acl.Entry) bool { return e.Tag != acl.User || e.ID == m.UID })
	if m.Admit && m.UID != dir.Attr.UID && len(users) < bucketUsersMax {
		users = append(users, acl.Entry{Tag: acl.User, Perm: enter, ID: m.UID})
	}
	var l acl.List
	if dir.Attr.Mode &^= 0o077; len(users) > 0 {
		slices.SortFunc(users, func(a, b acl.Entry) int { return cmp.Compare(a.ID, b.ID) })
		plain := acl.FromMode(dir.Attr.Mode)
		l = slices.Concat(plain[:1], users, plain[1:2], acl.List{{Tag: acl.Mask, Perm: enter, ID: acl.NoID}}, plain[2:])
		dir.Attr.Mode |= l.Mode()
	}
	b.ns.StoreACL(dir, acl.Access, l)
	b.ns.Stamp(dir)
	b.ns.Put(dir)
	b.ns.Log(b.ns.Name).Text(b.name).Number(uint64(m.UID))
	return &wire.Empty{}, nil
}

// bucketUsersMax leaves space for the four other entries of an ACL.
const bucketUsersMax = acl.EntriesMax - 4
