package namespace

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
)

// aclFlags say which list an attribute is.
var aclFlags = map[string]uint8{acl.Access: ashlar.HasACL, acl.Default: ashlar.HasDefaultACL}

// aclOf reads a list of an inode, nil if it has none.
func (o *Op) aclOf(i *Inode, name string) (acl.List, error) {
	if i.Attr.Flags&aclFlags[name] == 0 {
		return nil, nil
	}
	x, ok, err := o.loadXattr(i, name)
	if !ok || err != nil {
		return nil, err
	}
	l, err := acl.Parse(x.Value)
	if err != nil {
		return nil, ashlar.E(o.Name, ashlar.Corrupt, key.String(key.Xattr(i.Attr.Inode, name)), err)
	}
	return l, nil
}

// StoreACL writes a list of an inode or, if it is empty, removes it. The
// caller writes the inode.
func (o *Op) StoreACL(i *Inode, name string, l acl.List) {
	had := i.Attr.Flags&aclFlags[name] != 0
	switch {
	case len(l) > 0:
		o.storeXattr(i, name, l.Encode())
		if !had {
			i.Xattrs++
		}
		i.Attr.Flags |= aclFlags[name]
	case had:
		o.deleteXattr(i, name)
		i.Attr.Flags &^= aclFlags[name]
	}
}

// setACL evaluates the setting of a list; an empty one removes it. A list for
// access decides the mode, and is kept only if it says more. It tells whether
// anything is different now; the caller writes the inode.
func (o *Op) setACL(i *Inode, name string, value []byte, killSetgid bool) (changed bool, err error) {
	l, err := acl.Parse(value)
	switch {
	case i.Attr.Type == ashlar.TypeSymlink:
		return false, o.Fail(ashlar.Unsupported, name)
	case err != nil:
		return false, ashlar.E(o.Name, ashlar.Invalid, name, err)
	case !o.Owns(i):
		return false, o.Fail(ashlar.NotOwner, name)
	case name == acl.Default && i.Attr.Type != ashlar.TypeDir && len(l) > 0:
		return false, o.Reject(ashlar.Permission, "only a directory can have a default ACL")
	}
	old, err := o.aclOf(i, name)
	if err != nil {
		return false, err
	}
	mode := i.Attr.Mode
	if name == acl.Access && len(l) > 0 {
		i.Attr.Mode = i.Attr.Mode&^ashlar.ModePerm | l.Mode()
		if killSetgid || !o.Cred.Checked && o.Cred.UID != 0 && !o.Cred.Has(i.Attr.GID) {
			i.Attr.Mode &^= ashlar.ModeSetgid
		}
		if l.Plain() {
			l = nil
		}
	}
	if slices.Equal(l, old) {
		return i.Attr.Mode != mode, nil
	}
	o.StoreACL(i, name, l)
	return true, nil
}

// inheritACL gives a new inode the lists that its directory has for it, and
// takes the umask from its mode if there are none.
func (o *Op) inheritACL(i *Inode, dir *Inode, umask uint16) error {
	if i.Attr.Type == ashlar.TypeSymlink {
		return nil
	}
	l, err := o.aclOf(dir, acl.Default)
	if err != nil {
		return err
	}
	if l == nil {
		i.Attr.Mode &^= umask & ashlar.ModePerm
		return nil
	}
	if i.Attr.Type == ashlar.TypeDir {
		o.StoreACL(i, acl.Default, l)
	}
	i.Attr.Mode = l.Inherit(i.Attr.Mode)
	if !l.Plain() {
		o.StoreACL(i, acl.Access, l)
	}
	return nil
}

// chmodACL lets a list follow a change of the mode.
func (o *Op) chmodACL(i *Inode) error {
	l, err := o.aclOf(i, acl.Access)
	if err != nil || l == nil {
		return err
	}
	l.Chmod(i.Attr.Mode)
	o.StoreACL(i, acl.Access, l)
	return nil
}
