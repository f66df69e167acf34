package nfs

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
)

// NFSACL is a side protocol of NFS 3 for POSIX access control lists. It has no RFC, so this follows Linux
// (fs/nfs_common/nfsacl.c).
var aclProcedures = []procedure3{
	1: {(*call3).getACLs, (*call3).unchanged, reads},
	2: {(*call3).setACLs, (*call3).unchanged, changes},
}

const (
	// What a call is about: the entries of each list, and how many those are.
	aclAccess, aclAccessCount, aclDefault, aclDefaultCount = 1, 2, 4, 8
	aclAll                                                 = aclAccess | aclAccessCount | aclDefault | aclDefaultCount
	// tagDefault is in the tags of a default list.
	tagDefault = 0x1000
	// maskAt is where a list that says no more than a mode has a mask all the same, like the group's entry before it.
	maskAt = 2
)

func (c *call3) getACLs() status {
	which := c.r.Uint32()
	if which&^aclAll != 0 {
		return errInval
	}
	access, deflt, st := c.listsOf(&c.cur, &c.subject.was)
	if which&(aclAccess|aclAccessCount) == 0 {
		access = nil
	}
	if which&(aclDefault|aclDefaultCount) == 0 {
		deflt = nil
	}
	c.unchanged()
	c.w.Uint32(which)
	c.putACL(access, which&aclAccess != 0, 0)
	c.putACL(deflt, which&aclDefault != 0, tagDefault)
	return st
}

// putACL writes how many entries a list has and, if they are wanted, those.
func (c *call3) putACL(l acl.List, wanted bool, tag uint16) {
	if len(l) == maskAt+1 {
		l = slices.Insert(l, maskAt, acl.Entry{Tag: acl.Mask, Perm: l[maskAt-1].Perm})
	}
	if c.w.Uint32(uint32(len(l))); !wanted {
		l = nil
	}
	c.w.Uint32(uint32(len(l)))
	for _, e := range l {
		switch e.Tag {
		case acl.Owner:
			e.ID = c.subject.was.UID
		case acl.Group:
			e.ID = c.subject.was.GID
		case acl.Mask, acl.Other:
			e.ID = 0
		}
		c.w.Uint32(uint32(e.Tag | tag))
		c.w.Uint32(e.ID)
		c.w.Uint32(uint32(e.Perm))
	}
}

// readACL reads a list, whose entries are in any order.
func (c *call3) readACL() (acl.List, status) {
	c.r.Uint32() // how many there are is said twice
	l := make(acl.List, c.r.Count(12))
	for i := range l {
		l[i] = acl.Entry{Tag: uint16(c.r.Uint32()) &^ tagDefault, ID: c.r.Uint32(), Perm: uint16(c.r.Uint32()) & (acl.Read | acl.Write | acl.Execute)}
	}
	slices.SortFunc(l, func(a, b acl.Entry) int { return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.ID, b.ID)) })
	if len(l) == maskAt+2 && l[maskAt].Tag == acl.Mask && l[maskAt].Perm == l[maskAt-1].Perm {
		l = slices.Delete(l, maskAt, maskAt+1)
	}
	if _, err := acl.Parse(l.Encode()); err != nil {
		return nil, errInval
	}
	return l, ok
}

// setACLs implements SETACL. A list without entries is removed.
func (c *call3) setACLs() status {
	which := c.r.Uint32()
	access, first := c.readACL()
	deflt, second := c.readACL()
	st := c.valid(first, second, c.changeable())
	if st == ok && which&aclAccess != 0 {
		st = c.setACL(stepXattr, acl.Access, access)
	}
	if st == ok && which&aclDefault != 0 && c.subject.was.Type == ashlar.TypeDir {
		st = c.setACL(stepDefaultACL, acl.Default, deflt)
	}
	c.putPresent(&c.cur)
	return st
}
