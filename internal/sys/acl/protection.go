package acl

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Protection has all attributes of a file that decide who may use it.
type Protection struct {
	Permissions
	UID     uint32
	Default List   // the default ACL, or nil
	Windows []byte // the Windows ACL, or nil
}

// ReadProtection returns the protection of a file. get reads one of its extended attributes.
func ReadProtection(a *ashlar.Attr, get func(name string) ([]byte, error)) (p Protection, err error) {
	p = Protection{Permissions: Permissions{GID: a.GID, Mode: a.Mode}, UID: a.UID}
	if a.Flags&ashlar.NoXattrs != 0 || a.Type == ashlar.TypeSymlink {
		return p, nil
	}
	if p.Windows, err = get(Windows); errors.Is(err, ashlar.NoAttr) {
		err = nil
	}
	if err == nil && a.Flags&ashlar.HasACL != 0 {
		p.ACL, err = readList(get, Access)
	}
	if err == nil && a.Type == ashlar.TypeDir {
		p.Default, err = readList(get, Default)
	}
	return p, err
}

func readList(get func(string) ([]byte, error), name string) (List, error) {
	value, err := get(name)
	if errors.Is(err, ashlar.NoAttr) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return Parse(value)
}

// Exceeds reports whether p gives a user a permission that limit denies. An owner counts as having all
// permissions, because an owner can change the mode. Windows ACLs are opaque, so any change of one counts.
func (p Protection) Exceeds(limit Protection) bool {
	if len(limit.Windows) > 0 && !bytes.Equal(p.Windows, limit.Windows) {
		return true
	}
	const needed = Read | Write // nobody gains from the right to execute a file that is not executable
	for _, perm := range []uint16{Read, Write, Execute} {
		have, most := p.ruleFor(perm), limit.ruleFor(perm)
		have.users[p.UID] = perm&(needed|p.Mode>>6) != 0
		most.users[limit.UID], most.users[0] = true, true
		if have.exceeds(most) {
			return true
		}
	}
	return false
}

// DefaultExceeds is Exceeds for the files that users will create in a directory. Without a default ACL, it
// assumes the umask 022.
func (p Protection) DefaultExceeds(limit Protection) bool {
	return p.ofNewFiles().Exceeds(limit.ofNewFiles())
}

func (p Protection) ofNewFiles() Protection {
	if len(p.Default) == 0 {
		return Protection{Permissions: Permissions{Mode: 0o755, GID: UnknownGroup}}
	}
	return Protection{Permissions: Permissions{Mode: p.Default.Mode(), GID: UnknownGroup, ACL: p.Default}}
}

// Toward returns the protection for the time in which a file changes from p to next. It exceeds neither, not even
// while the caller sets the owner, the ACL and the mode of next one after the other. It belongs to root if the owner
// changes. Toward reports false if p has these properties itself.
func (p Protection) Toward(next Protection) (_ Protection, differs bool) {
	losesACL := len(p.ACL) > 0 && len(next.ACL) == 0 // which gives the rights of the mask to the group
	if p.UID == next.UID && p.GID == next.GID && !losesACL && !p.Exceeds(next) {
		return p, false
	}
	mode := p.LimitedTo(next.Permissions)
	if len(next.Windows) > 0 && !bytes.Equal(p.Windows, next.Windows) {
		mode &^= 0o077
	}
	differs = mode != p.Mode || p.UID != next.UID
	if p.UID != next.UID {
		p.UID = 0
	}
	p.Mode, p.ACL = mode, p.ACL.WithMode(mode)
	return p, differs
}

// rule says who has one permission. A user's own entry decides first, and then any group that has the permission.
type rule struct {
	users, groups map[uint32]bool
	other         bool // applies to a user who is in neither map
}

func (p Permissions) ruleFor(perm uint16) rule {
	l := p.ACL
	if len(l) == 0 || p.Mode&0o070 == 0 { // Linux ignores an ACL whose mask is empty
		l = FromMode(p.Mode)
	}
	r := rule{users: map[uint32]bool{}, groups: map[uint32]bool{}, other: p.Mode&perm != 0}
	for _, e := range l {
		granted := e.Perm&(p.Mode>>3)&perm != 0
		switch e.Tag {
		case User:
			r.users[e.ID] = granted
		case Group:
			r.groups[p.GID] = granted
		case NamedGroup:
			r.groups[e.ID] = r.groups[e.ID] || granted
		}
	}
	return r
}

// can reports whether some set of groups gives an unnamed user a result.
func (r rule) can(result bool) bool {
	return r.other == result || slices.Contains(slices.Collect(maps.Values(r.groups)), result)
}

// exceeds reports whether r admits a user, with any set of groups, whom limit refuses.
func (r rule) exceeds(limit rule) bool {
	grants, refuses := r.can(true), limit.can(false)
	for uid, granted := range r.users {
		if allowed, named := limit.users[uid]; granted && !allowed && (named || refuses) {
			return true
		}
	}
	for uid, allowed := range limit.users {
		if _, named := r.users[uid]; !allowed && !named && grants {
			return true
		}
	}
	return refuses && r.exceedsByGroups(limit)
}

// exceedsByGroups is exceeds for the users whom neither rule names. limit must refuse some of them.
func (r rule) exceedsByGroups(limit rule) bool {
	for gid, granted := range r.groups {
		if granted && !limit.groups[gid] {
			return true
		}
	}
	for gid, allowed := range limit.groups {
		if _, named := r.groups[gid]; !allowed && !named && r.other {
			return true
		}
	}
	return r.other && !limit.other
}
