// Package ace translates between the access control entries of NFS 4 (RFC 8881, 6.2.1) and the
// POSIX lists that volumes have, with the results of Linux's server (fs/nfsd/nfs4acl.c, after
// draft-ietf-nfsv4-acl-mapping).
//
// Entries allow and deny, and the first that speaks of a permission decides it. That can say more
// than a POSIX list: what is kept of them then allows less, never more.
package ace

import (
	"errors"
	"strconv"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
)

// Supported is the attribute aclsupport: entries that allow, and those that deny.
const Supported = 3

// Flags of entries.
const (
	inherited   = 0x03 // by files, and by directories
	inheritOnly = 0x08
	isGroup     = 0x40
)

// Permissions of entries.
const (
	readData    = 0x01
	writeData   = 0x06 // and append
	execute     = 0x20
	deleteChild = 0x40
	// ofAnybody is to read attributes and the list, and to synchronize; ofOwner to write the two.
	ofAnybody = 0x120080
	ofOwner   = 0x040100
)

const (
	// entriesMax is what two full POSIX lists may take.
	entriesMax = 4 * acl.EntriesMax
	entryMin   = 16 // bytes
	whoMax     = 1024
)

// Why entries are refused.
var (
	ErrUnsupported = errors.New("the ACL entry has no POSIX ACL equivalent")
	ErrWho         = errors.New("the ACL entry names an unknown user or group")
	ErrTooMany     = errors.New("the ACL has too many entries")
)

// who is whom an entry is about, as POSIX lists say it; but acl.Other is everyone.
type who struct {
	tag uint16
	id  uint32
}

var (
	owner, group, everyone = who{acl.Owner, acl.NoID}, who{acl.Group, acl.NoID}, who{acl.Other, acl.NoID}

	special = map[who]string{owner: "OWNER@", group: "GROUP@", everyone: "EVERYONE@"}
)

func (w who) isGroup() bool { return w.tag == acl.Group || w.tag == acl.NamedGroup }

type entry struct {
	who
	deny  bool
	flags uint32 // of inheritance
	mask  uint32
}

// List is the attribute acl.
type List []entry

// Resolver returns the number of a user or group that an entry names.
type Resolver func(name string, group bool) (id uint32, known bool)

// Read reads a list: to its end, also if it is refused. Whether that is there r tells.
func Read(r *xdr.Reader, resolve Resolver) (l List, err error) {
	n := r.Count(entryMin)
	if n > entriesMax {
		err = ErrTooMany
	}
	for range n {
		kind, flags, mask, name := r.Uint32(), r.Uint32(), r.Uint32(), r.Opaque(whoMax)
		switch {
		case err != nil:
		case kind > 1 || flags&^(inherited|inheritOnly|isGroup) != 0 || flags&(inherited|inheritOnly) == inheritOnly:
			err = ErrUnsupported
		default:
			e := entry{deny: kind == 1, flags: flags &^ isGroup, mask: mask}
			e.who, err = parseWho(string(name), flags&isGroup != 0, resolve)
			l = append(l, e)
		}
	}
	return l, err
}

func parseWho(name string, isGroup bool, resolve Resolver) (who, error) {
	for w, s := range special {
		if s == name {
			return w, nil
		}
	}
	id, known := resolve(name, isGroup)
	switch {
	case !known || id == acl.NoID:
		return who{}, ErrWho
	case isGroup:
		return who{acl.NamedGroup, id}, nil
	}
	return who{acl.User, id}, nil
}

// Write writes the list.
func (l List) Write(w *xdr.Writer) {
	w.Uint32(uint32(len(l)))
	for _, e := range l {
		if e.tag == acl.NamedGroup {
			e.flags |= isGroup
		}
		name, is := special[e.who]
		if !is {
			name = strconv.FormatUint(uint64(e.id), 10)
		}
		w.Bool(e.deny)
		w.Uint32(e.flags)
		w.Uint32(e.mask)
		w.Text(name)
	}
}
