package acl

import (
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Windows is the extended attribute in which Samba stores a file's Windows ACL.
const Windows = "security.NTACL"

// Permissions are the rights that a file gives to users other than its owner.
type Permissions struct {
	GID  uint32
	Mode uint16
	ACL  List // the access ACL, or nil. Mode overrides the entries that it stands for
}

// UnknownGroup is a GID that equals no other, not even itself.
const UnknownGroup = NoID

// WithMode returns a copy of a list as chmod(2) would leave it.
func (l List) WithMode(mode uint16) List {
	if l = slices.Clone(l); len(l) > 0 {
		l.Chmod(mode)
	}
	return l
}

// LimitedTo returns the mode of a copy, without the bits that would give a user more rights than on the
// source. The copy may have another group or another ACL. The owner's bits and the special bits stay.
func (p Permissions) LimitedTo(source Permissions) uint16 {
	const groupAndOther = 0o077
	sameGroup := p.GID == source.GID && p.GID != UnknownGroup
	group, other := source.Mode>>3&7, source.Mode&7
	if !sameGroup || !slices.Equal(p.ACL.WithMode(0), source.ACL.WithMode(0)) {
		mask := group
		for _, e := range source.ACL {
			switch e.Tag {
			case Group:
				group &= e.Perm
			case User: // the user may be in either class of the copy
				group, other = group&e.Perm, other&e.Perm&mask
			case NamedGroup:
				other &= e.Perm & mask
			}
		}
		if !sameGroup || len(p.ACL) > 0 {
			group, other = group&other, group&other
		}
	}
	return p.withBits(p.Mode&^groupAndOther | p.Mode&(group<<3|other))
}

// HiddenLike is like LimitedTo, but closes only the classes of users who cannot all read the source.
func (p Permissions) HiddenLike(source Permissions) uint16 {
	mode, lost := p.Mode, p.Mode&^p.LimitedTo(source)
	for _, shift := range []int{3, 0} {
		if lost&(Read<<shift) != 0 {
			mode &^= 7 << shift
		}
	}
	return p.withBits(mode)
}

// withBits completes a narrower mode. Linux ignores an ACL whose mask is empty, so the users whom
// it keeps out would get the rights of others.
func (p Permissions) withBits(mode uint16) uint16 {
	if len(p.ACL) > 0 && mode&0o070 == 0 && p.Mode&0o070 != 0 {
		return mode &^ 0o007
	}
	return mode
}

// AllowsAll reports whether every user has a permission.
func (p Permissions) AllowsAll(perm uint16) bool {
	return Permissions{GID: UnknownGroup, Mode: ashlar.ModePerm}.LimitedTo(p)&perm == perm
}

// InGroup returns the permissions of a copy that has the same ACL, but belongs to the group gid.
func (p Permissions) InGroup(gid uint32) Permissions {
	mode := Permissions{gid, p.Mode, p.ACL}.LimitedTo(p)
	return Permissions{gid, mode, p.ACL.WithMode(mode)}
}
