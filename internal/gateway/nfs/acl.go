package nfs

import (
	"cmp"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/ace"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
)

// aclStatuses is what clients are told of a list that can not be kept.
var aclStatuses = map[error]status{nil: ok, ace.ErrUnsupported: errAttrNotSupp, ace.ErrWho: errBadOwner, ace.ErrTooMany: errFBig}

// readACL reads an access control list, whose users and groups may be given by name.
func (c *request) readACL(r *xdr.Reader) (ace.List, status) {
	st := ok
	list, err := ace.Read(r, func(name string, group bool) (id uint32, known bool) {
		id, st = c.ownerID(name, group)
		return id, st == ok
	})
	return list, cmp.Or(st, aclStatuses[err])
}

// aclOf returns the access control list of a node that has the attributes a. Anybody may read it.
func (c *request) aclOf(n *node, a *ashlar.Attr) (ace.List, status) {
	access, deflt, st := c.listsOf(n, a)
	if st != ok {
		return nil, st
	}
	return ace.FromPOSIX(access, deflt, a.Type == ashlar.TypeDir), ok
}

// listsOf returns its POSIX lists. The default one may be empty.
func (c *request) listsOf(n *node, a *ashlar.Attr) (access, deflt acl.List, st status) {
	load := func(name string, flag uint8, otherwise acl.List) (acl.List, error) {
		if a.Flags&flag == 0 {
			return otherwise, nil
		}
		b, err := n.export.fs.GetXattr(c.ctx, n.checked(), n.ino, name)
		if errors.Is(err, ashlar.NoAttr) { // since a was looked at
			return otherwise, nil
		} else if err != nil {
			return nil, err
		}
		return acl.Parse(b)
	}
	access, err := load(acl.Access, ashlar.HasACL, acl.FromMode(a.Mode))
	if err == nil {
		deflt, err = load(acl.Default, ashlar.HasDefaultACL, nil)
	}
	return access, deflt, c.statusOf(err)
}

// changeWithACL is change where an access control list is among the attributes. That comes last, and so decides
// the mode (RFC 8881, 6.4.1.3).
func (c *request) changeWithACL(m *change, a *ashlar.Attr, open opener) status {
	access, deflt, err := m.acl.POSIX(a.Type == ashlar.TypeDir)
	switch {
	case err != nil:
		return aclStatuses[err]
	case a.Type == ashlar.TypeSymlink:
		return errAttrNotSupp
	}
	if st := c.changeInode(m, a, open); st != ok {
		return st
	}
	st := c.setACL(stepXattr, acl.Access, access)
	if st == ok && (len(deflt) > 0 || a.Flags&ashlar.HasDefaultACL != 0) {
		st = c.setACL(stepDefaultACL, acl.Default, deflt)
	}
	return st
}

func (c *request) setACL(s step, name string, l acl.List) status {
	n := &c.cur
	return c.once(s, func() status { return c.statusOf(n.export.fs.SetXattr(c.ctx, n.cred, n.ino, name, l.Encode(), 0)) })
}
