// Package acl reads, writes and evaluates POSIX access control lists (acl(5)), as volumes keep
// them. It is plain data and functions of it: where a list is stored is its callers'.
package acl

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// The names under which access control lists are set and read.
const (
	Access  = "system.posix_acl_access"
	Default = "system.posix_acl_default"
)

// A list is kept, as an extended attribute, as Linux passes it
// (linux/posix_acl_xattr.h), integers little-endian:
//
//	+-------------+  +---------+-----------+--------+
//	| version u32 |  | tag u16 | perms u16 | id u32 | ...
//	| 2           |  |         | rwx       |        |
//	+-------------+  +---------+-----------+--------+
//
// Entries are in the order of their tags; id is that of a named user or
// group, otherwise all ones.
const (
	version    = 2
	headerSize = 4
	entrySize  = 8
	// NoID is the ID of entries that name nobody.
	NoID = ^uint32(0)
	// EntriesMax is the most entries of a list.
	EntriesMax = 1024
)

// Tags of entries.
const (
	Owner      = 0x01
	User       = 0x02
	Group      = 0x04 // the file's group
	NamedGroup = 0x08 // another group
	Mask       = 0x10
	Other      = 0x20
)

// Permissions of entries.
const (
	Execute = 1
	Write   = 2
	Read    = 4
)

// Entry says what somebody may do.
type Entry struct {
	Tag, Perm uint16
	ID        uint32
}

// List is an access control list. One that is valid has an owner, a group and
// an other, and a mask if anything is named.
type List []Entry

// Parse reads a list, empty for one without entries.
func Parse(b []byte) (List, error) {
	if len(b) < headerSize || (len(b)-headerSize)%entrySize != 0 {
		return nil, fmt.Errorf("invalid ACL length of %d bytes", len(b))
	}
	if v := binary.LittleEndian.Uint32(b); v != version {
		return nil, fmt.Errorf("unsupported ACL version %d", v)
	}
	n := (len(b) - headerSize) / entrySize
	if n > EntriesMax {
		return nil, fmt.Errorf("the ACL has %d entries, but the limit is %d", n, EntriesMax)
	}
	l := make(List, 0, n)
	for b = b[headerSize:]; len(b) > 0; b = b[entrySize:] {
		e := Entry{binary.LittleEndian.Uint16(b), binary.LittleEndian.Uint16(b[2:]), binary.LittleEndian.Uint32(b[4:])}
		if e.Tag != User && e.Tag != NamedGroup {
			e.ID = NoID
		}
		l = append(l, e)
	}
	return l, l.check()
}

// check tells what is wrong with a list.
func (l List) check() error {
	if len(l) == 0 {
		return nil
	}
	var seen uint16
	for i, e := range l {
		single := e.Tag != User && e.Tag != NamedGroup
		switch {
		case e.Perm&^(Read|Write|Execute) != 0:
			return fmt.Errorf("invalid permissions %o in ACL entry %d", e.Perm, i)
		case e.Tag != Owner && e.Tag != User && e.Tag != Group && e.Tag != NamedGroup && e.Tag != Mask && e.Tag != Other:
			return fmt.Errorf("unknown tag %x in ACL entry %d", e.Tag, i)
		case i > 0 && e.Tag < l[i-1].Tag, single && seen&e.Tag != 0:
			return errors.New("the ACL entries are out of order or duplicated")
		}
		seen |= e.Tag
	}
	const least = Owner | Group | Other
	if seen&least != least || seen&(User|NamedGroup) != 0 && seen&Mask == 0 {
		return errors.New("the ACL lacks a required owner, group, other or mask entry")
	}
	return nil
}

// Encode is the reverse of Parse.
func (l List) Encode() []byte {
	b := binary.LittleEndian.AppendUint32(make([]byte, 0, headerSize+entrySize*len(l)), version)
	for _, e := range l {
		b = binary.LittleEndian.AppendUint16(b, e.Tag)
		b = binary.LittleEndian.AppendUint16(b, e.Perm)
		b = binary.LittleEndian.AppendUint32(b, e.ID)
	}
	return b
}

// FromMode returns the list that says what a mode does.
func FromMode(mode uint16) List {
	l := List{{Owner, 0, NoID}, {Group, 0, NoID}, {Other, 0, NoID}}
	l.Chmod(mode)
	return l
}

// Plain tells whether a list says no more than a mode.
func (l List) Plain() bool { return len(l) == 3 }

// Find returns the entry of a tag that there is once.
func (l List) Find(tag uint16) *Entry {
	for i := range l {
		if l[i].Tag == tag {
			return &l[i]
		}
	}
	return nil
}

// group returns the entry that a mode's group bits are: the mask if there is
// one.
func (l List) group() *Entry {
	if m := l.Find(Mask); m != nil {
		return m
	}
	return l.Find(Group)
}

// Mode returns the permission bits that stand for a list.
func (l List) Mode() uint16 {
	return l.Find(Owner).Perm<<6 | l.group().Perm<<3 | l.Find(Other).Perm
}

// Chmod sets the entries that a mode stands for.
func (l List) Chmod(mode uint16) {
	l.Find(Owner).Perm = mode >> 6 & 7
	l.group().Perm = mode >> 3 & 7
	l.Find(Other).Perm = mode & 7
}

// WithGroup returns a copy of a list in which a named group has at least some permissions. If the mask has to
// grow, the other entries lose the permissions that it has hidden, so that no one else gains any.
func (l List) WithGroup(gid uint32, perm uint16) List {
	mask := l.group().Perm
	out := slices.DeleteFunc(slices.Clone(l), func(e Entry) bool { return e.Tag == Mask })
	for i, e := range out {
		if e.Tag != Owner && e.Tag != Other {
			out[i].Perm &^= perm &^ mask
		}
	}
	if i := slices.IndexFunc(out, func(e Entry) bool { return e.Tag == NamedGroup && e.ID == gid }); i >= 0 {
		out[i].Perm |= perm
	} else {
		out = append(out, Entry{NamedGroup, perm, gid})
	}
	out = append(out, Entry{Mask, mask | perm, NoID})
	slices.SortStableFunc(out, func(a, b Entry) int { return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.ID, b.ID)) })
	return out
}

// Inherit makes a default list the one of something that is made with a mode:
// neither grants what the other does not. It returns the mode that results.
func (l List) Inherit(mode uint16) uint16 {
	l.Chmod(mode & l.Mode())
	return mode&^ashlar.ModePerm | l.Mode()
}

// Allows is the check of acl(5) for anybody but the owner.
func (l List) Allows(c *ashlar.Cred, gid uint32, mask uint16) bool {
	limit := uint16(Read | Write | Execute)
	if m := l.Find(Mask); m != nil {
		limit = m.Perm
	}
	grouped := false
	for _, e := range l {
		switch {
		case e.Tag == User && e.ID == c.UID:
			return e.Perm&limit&mask == mask
		case e.Tag == Group && c.Has(gid), e.Tag == NamedGroup && c.Has(e.ID):
			if e.Perm&limit&mask == mask {
				return true
			}
			grouped = true
		case e.Tag == Other:
			return !grouped && e.Perm&mask == mask
		}
	}
	return false
}
