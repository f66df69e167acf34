package namespace

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// permissions are the owner, mode and access ACL of an inode at one time. They can outlive the inode.
type permissions struct {
	Inode    ashlar.Inode
	UID, GID uint32
	Mode     uint16
	ACL      []byte
}

func codePermissions(c *wire.Codec, p *permissions) {
	wire.U64(c, &p.Inode)
	wire.U32(c, &p.UID)
	wire.U32(c, &p.GID)
	wire.U16(c, &p.Mode)
	wire.Blob(c, &p.ACL, originACLBytes)
}

// permissionsOf returns the current permissions of an inode.
func (o *op) permissionsOf(i *Inode) permissions {
	a := &i.Attr
	p := permissions{Inode: a.Inode, UID: a.UID, GID: a.GID, Mode: a.Mode}
	if l, err := o.aclOf(i, acl.Access); err != nil {
		o.damage = err
	} else if l != nil {
		p.ACL = l.Encode()
	}
	return p
}

// ofOthers returns the rights of the users other than the owner. A damaged ACL gives them none.
func (p permissions) ofOthers() acl.Permissions {
	if len(p.ACL) == 0 {
		return acl.Permissions{GID: p.GID, Mode: p.Mode}
	}
	l, err := acl.Parse(p.ACL)
	if err != nil {
		return acl.Permissions{GID: p.GID, Mode: p.Mode &^ 0o077}
	}
	return acl.Permissions{GID: p.GID, Mode: p.Mode, ACL: l}
}

// allows checks a user's permission. It makes no exception for root.
func (p permissions) allows(c *ashlar.Cred, mask uint16) bool {
	others := p.ofOthers()
	if len(others.ACL) == 0 || c.UID == p.UID || p.Mode&0o070 == 0 {
		return modeAllows(c, &ashlar.Attr{UID: p.UID, GID: p.GID, Mode: others.Mode}, mask)
	}
	return others.ACL.Allows(c, p.GID, mask)
}

// protectedBy reports whether no user who cannot enter the directory p can enter another directory.
func (p permissions) protectedBy(other permissions) bool {
	const enter = 0o011
	switch {
	case p.ofOthers().AllowsAll(mayExec):
		return true
	case other.UID != p.UID && other.UID != 0:
		return false
	}
	return other.Mode&enter == 0 || other.GID == p.GID && other.Mode&enter&^p.Mode == 0 && slices.Equal(other.ACL, p.ACL)
}

// hideLike closes a file to the users who cannot read another file. The caller writes the inode.
func (o *op) hideLike(i *Inode, source permissions) error {
	mode := o.permissionsOf(i).ofOthers().HiddenLike(source.ofOthers())
	if mode == i.Attr.Mode {
		return nil
	}
	i.Attr.Mode = mode
	return o.chmodACL(i)
}
