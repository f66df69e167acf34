package namespace

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The directory of a new bucket is private, because the file protocols do not know who may use the bucket.
// It admits its owner and the users of the bucket's keys. S3 requests have passed the key's rights or the
// policy, so they see the permissions in wire.BucketACLXattr instead, until a user sets the mode or the ACL.

// makePrivate closes the new directory of a bucket. The caller writes the inode.
func (o *op) makePrivate(dir *Inode) {
	l := o.permissionsOf(dir).ofOthers().ACL
	if l == nil {
		l = acl.FromMode(dir.Attr.Mode)
	}
	o.replaceXattr(dir, wire.BucketACLXattr, l.Encode())
	o.storeACL(dir, acl.Access, nil)
	dir.Attr.Mode &^= 0o077
}

// aclOverS3 returns the ACL that S3 requests see on a private directory, or nil for any other directory.
func (o *op) aclOverS3(dir *Inode) acl.List {
	if dir.Attr.Mode&0o007 != 0 || dir.Attr.Mode&0o070 != 0 && dir.Attr.Flags&ashlar.HasACL == 0 {
		return nil
	}
	x, _, err := o.findXattr(dir, wire.BucketACLXattr)
	o.damage = cmp.Or(o.damage, err)
	if l, err := acl.Parse(x.Value); err == nil && len(l) > 0 {
		return l
	}
	return nil
}

// permissionsOverS3 returns the permissions that S3 requests see on the directory of a bucket.
func (o *op) permissionsOverS3(dir *Inode) permissions {
	l, a := o.aclOverS3(dir), &dir.Attr
	if l == nil {
		return o.permissionsOf(dir)
	}
	p := permissions{Inode: a.Inode, UID: a.UID, GID: a.GID, Mode: a.Mode&^0o077 | l.Mode()&0o077}
	if !l.Plain() {
		p.ACL = l.Encode()
	}
	return p
}

// applyPermissionsToS3 is called when a user sets a mode or an access ACL. The caller writes the inode.
func (o *op) applyPermissionsToS3(i *Inode) {
	if o.known == nil && i.Attr.Type == ashlar.TypeDir && o.holdOf(i).BucketRoot {
		o.replaceXattr(i, wire.BucketACLXattr, nil)
	}
}

// setBucketUser evaluates wire.SetBucketUser.
func (b *bucketOp) setBucketUser(m *wire.SetBucketUser) (*wire.Empty, error) {
	const enter = mayRead | mayExec
	dir := b.root
	if b.aclOverS3(dir) == nil || m.Admit && !b.permissionsOverS3(dir).allows(&ashlar.Cred{UID: m.UID, GID: m.GID}, enter) {
		return &wire.Empty{}, b.damage
	}
	users := slices.DeleteFunc(b.permissionsOf(dir).ofOthers().ACL, func(e acl.Entry) bool { return e.Tag != acl.User || e.ID == m.UID })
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
	b.storeACL(dir, acl.Access, l)
	b.stamp(dir)
	b.put(dir)
	b.say(b.name).say(b.bucketName).sayNumber(uint64(m.UID))
	return &wire.Empty{}, nil
}

// bucketUsersMax leaves room for the four other entries of an ACL.
const bucketUsersMax = acl.EntriesMax - 4
