package namespace

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Permissions are the owner, mode and access ACL of an inode at one time. They can outlive the inode.
type Permissions struct {
	Inode    ashlar.Inode
	UID, GID uint32
	Mode     uint16
	ACL      []byte
}

// PermissionsOf returns the current permissions of an inode.
func (o *Op) PermissionsOf(i *Inode) Permissions {
	a := &i.Attr
	p := Permissions{Inode: a.Inode, UID: a.UID, GID: a.GID, Mode: a.Mode}
	if l, err := o.aclOf(i, acl.Access); err != nil {
		o.Damage = err
	} else if l != nil {
		p.ACL = l.Encode()
	}
	return p
}

// OfOthers returns the rights of the users other than the owner. A damaged ACL gives them none.
func (p Permissions) OfOthers() acl.Permissions {
	if len(p.ACL) == 0 {
		return acl.Permissions{GID: p.GID, Mode: p.Mode}
	}
	l, err := acl.Parse(p.ACL)
	if err != nil {
		return acl.Permissions{GID: p.GID, Mode: p.Mode &^ 0o077}
	}
	return acl.Permissions{GID: p.GID, Mode: p.Mode, ACL: l}
}

// Allows checks a user's permission. It makes no exception for root.
func (p Permissions) Allows(c *ashlar.Cred, mask uint16) bool {
	others := p.OfOthers()
	if len(others.ACL) == 0 || c.UID == p.UID || p.Mode&0o070 == 0 {
		return modeAllows(c, &ashlar.Attr{UID: p.UID, GID: p.GID, Mode: others.Mode}, mask)
	}
	return others.ACL.Allows(c, p.GID, mask)
}

// ProtectedBy reports whether no user who cannot enter the directory p can enter another directory.
func (p Permissions) ProtectedBy(other Permissions) bool {
	const enter = 0o011
	switch {
	case p.OfOthers().AllowsAll(MayExec):
		return true
	case other.UID != p.UID && other.UID != 0:
		return false
	}
	return other.Mode&enter == 0 || other.GID == p.GID && other.Mode&enter&^p.Mode == 0 && slices.Equal(other.ACL, p.ACL)
}

// InheritPermissions gives a file without a name the owner, the mode and the ACL that it would have if the caller had
// created it in dir. The caller writes the inode.
func (o *Op) InheritPermissions(i, dir *Inode, mode, umask uint16) error {
	if err := o.ChownIfFits(i, o.Cred.UID, o.groupIn(dir)); err != nil {
		return err
	}
	i.Attr.Mode = mode
	return o.inheritACL(i, dir, umask)
}

// HideLike closes a file to the users who cannot read another file. The caller writes the inode.
func (o *Op) HideLike(i *Inode, source Permissions) error {
	mode := o.PermissionsOf(i).OfOthers().HiddenLike(source.OfOthers())
	if mode == i.Attr.Mode {
		return nil
	}
	i.Attr.Mode = mode
	return o.chmodACL(i)
}

// ACLOverS3 returns the ACL that S3 requests see on a private directory, or nil for any other directory.
func (o *Op) ACLOverS3(dir *Inode) acl.List {
	if dir.Attr.Mode&0o007 != 0 || dir.Attr.Mode&0o070 != 0 && dir.Attr.Flags&ashlar.HasACL == 0 {
		return nil
	}
	x, _, err := o.FindXattr(dir, wire.BucketACLXattr)
	o.Damage = cmp.Or(o.Damage, err)
	if l, err := acl.Parse(x.Value); err == nil && len(l) > 0 {
		return l
	}
	return nil
}

// PermissionsOverS3 returns the permissions that S3 requests see on the directory of a bucket.
func (o *Op) PermissionsOverS3(dir *Inode) Permissions {
	l, a := o.ACLOverS3(dir), &dir.Attr
	if l == nil {
		return o.PermissionsOf(dir)
	}
	p := Permissions{Inode: a.Inode, UID: a.UID, GID: a.GID, Mode: a.Mode&^0o077 | l.Mode()&0o077}
	if !l.Plain() {
		p.ACL = l.Encode()
	}
	return p
}

// applyPermissionsToS3 is called when a user sets a mode or an access ACL. The caller writes the inode.
func (o *Op) applyPermissionsToS3(i *Inode) {
	if o.cache == nil && i.Attr.Type == ashlar.TypeDir && o.ProtectionOf(i).BucketRoot {
		o.ReplaceXattr(i, wire.BucketACLXattr, nil)
	}
}
