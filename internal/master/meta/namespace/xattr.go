package namespace

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// capability is what makes a program run with more than its caller may.
const capability = "security.capability"

// checkXattr checks name, namespace and permission as xattr(7) has it: user.
// belongs to files and directories and goes by their mode; trusted. is root's,
// and not there for others; security. is read by all and set by root; of
// system. there are the access control lists, which setACL checks.
func (o *Op) checkXattr(i *Inode, name string, write bool) error {
	if name == "" || len(name) > ashlar.XattrNameMax || strings.IndexByte(name, 0) >= 0 {
		return o.Reject(ashlar.Range, "the extended attribute name is empty, too long or contains a NUL byte")
	}
	if write {
		if err := o.CheckUnlocked(i); err != nil {
			return err
		}
	}
	if aclFlags[name] != 0 {
		if i.Attr.Type == ashlar.TypeSymlink {
			return o.Fail(ashlar.Unsupported, name)
		}
		return nil
	}
	space, rest, ok := strings.Cut(name, ".")
	if !ok || space != "user" && space != "trusted" && space != "security" {
		return o.Fail(ashlar.Unsupported, name)
	}
	if rest == "" {
		return o.Fail(ashlar.Invalid, name)
	}
	root := o.Cred.Checked || o.Cred.UID == 0
	refusal := ashlar.NoAttr
	if write {
		refusal = ashlar.NotOwner
	}
	switch {
	case space == "trusted" && !root, space == "security" && write && !root:
		return o.Fail(refusal, name)
	case space != "user":
		return nil
	case i.Attr.Type != ashlar.TypeFile && i.Attr.Type != ashlar.TypeDir:
		return o.Fail(refusal, name)
	case write && i.Attr.Type == ashlar.TypeDir && i.Attr.Mode&ashlar.ModeSticky != 0 && !o.Owns(i):
		return o.Fail(ashlar.NotOwner, name)
	case write:
		return o.CheckAccess(i, MayWrite)
	}
	return o.CheckAccess(i, MayRead)
}

// FindXattr reads an extended attribute, without a check of permissions.
func (o *Op) FindXattr(i *Inode, name string) (x Xattr, ok bool, err error) {
	if i.Xattrs == 0 { // most files; the kernel asks about each of them
		return x, false, nil
	}
	return o.loadXattr(i, name)
}

func (o *Op) loadXattr(i *Inode, name string) (x Xattr, ok bool, err error) {
	if o.cache != nil {
		x.Value, ok, err = o.cache.LoadXattr(i.Attr.Inode, name)
		return x, ok, err
	}
	ok, err = key.Load(o.Tx, key.Xattr(i.Attr.Inode, name), &x)
	return x, ok, err
}

// storeXattr writes an attribute. The caller counts it, if it is new, and writes the inode.
func (o *Op) storeXattr(i *Inode, name string, value []byte) {
	if o.cache != nil {
		o.cache.StoreXattr(i.Attr.Inode, name, value, true)
		return
	}
	if name == ObjectXattr {
		o.Summaries().DropSummary(i)
	}
	x := Xattr{Value: value}
	o.SetKey(key.Xattr(i.Attr.Inode, name), key.EncodeSize(&x, 8+len(value)))
}

// deleteXattr removes an attribute that there is. The caller writes the inode.
func (o *Op) deleteXattr(i *Inode, name string) {
	if name == ObjectXattr {
		o.Summaries().DropSummary(i)
	}
	i.Xattrs--
	if o.cache != nil {
		o.cache.StoreXattr(i.Attr.Inode, name, nil, false)
		return
	}
	o.DeleteKey(key.Xattr(i.Attr.Inode, name))
}

// getXattr evaluates wire.GetXattr.
func (o *Op) getXattr(m *wire.GetXattr) (wire.Message, error) {
	o.Name = "getxattr"
	i, err := o.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	if err := o.checkXattr(i, m.Name, false); err != nil {
		return nil, err
	}
	x, ok, err := o.FindXattr(i, m.Name)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, o.Fail(ashlar.NoAttr, m.Name)
	}
	return &wire.XattrReply{Value: x.Value}, nil
}

// setXattr evaluates wire.SetXattr.
func (o *Op) setXattr(m *wire.SetXattr) (wire.Message, error) {
	o.Name = "setxattr"
	i, err := o.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	if m.Flags&^(wire.XattrCreate|wire.XattrReplace|wire.XattrKillSetgid) != 0 {
		return nil, o.Reject(ashlar.Invalid, "the request to set an extended attribute has an unsupported combination of flags")
	}
	if err := o.checkXattr(i, m.Name, true); err != nil {
		return nil, err
	}
	if len(m.Value) > ashlar.XattrValueMax {
		return nil, o.Fail(ashlar.TooBig, m.Name)
	}
	if aclFlags[m.Name] != 0 {
		changed, err := o.setACL(i, m.Name, m.Value, m.Flags&wire.XattrKillSetgid != 0)
		if err != nil {
			return nil, err
		}
		if !changed {
			return &wire.Empty{}, nil
		}
		return o.xattrsChanged(i, m.Name)
	}
	old, ok, err := o.FindXattr(i, m.Name)
	switch {
	case err != nil:
		return nil, err
	case ok && m.Flags&wire.XattrCreate != 0:
		return nil, o.Fail(ashlar.Exist, m.Name)
	case !ok && m.Flags&wire.XattrReplace != 0:
		return nil, o.Fail(ashlar.NoAttr, m.Name)
	case !ok:
		if err := o.checkXattrCount(i, m.Name); err != nil {
			return nil, err
		}
	}
	value := m.Value
	if m.Name == wire.SavedObjectXattr && o.By != nil {
		value = o.hooks().LimitSavedLock(o, value)
	}
	if ok && bytes.Equal(old.Value, value) {
		return &wire.Empty{}, nil // nothing changes, ctime neither
	}
	if !ok {
		i.Xattrs++
	}
	o.storeXattr(i, m.Name, value)
	if m.Name == capability {
		i.Attr.Flags |= ashlar.HasCapability
	}
	return o.xattrsChanged(i, m.Name)
}

// The extended attributes that package bucket maintains, and that this package treats specially.
const (
	// ObjectXattr holds the S3 metadata of an object. A change of it deletes the file's summary.
	ObjectXattr = "trusted.ashlar.s3"
	// RestrictionsXattr holds the permissions that limit the readers of an old version or an upload.
	RestrictionsXattr = "trusted.ashlar.s3.restrictions"
	// HistoryXattr leads from a file to the old versions that it has replaced.
	HistoryXattr = "trusted.ashlar.s3.history"
)

// uncountedXattrs can be added to a file that is at XattrsMax. They never count towards that limit, so
// that a restore can set the attributes of any file in any order.
var uncountedXattrs = []string{acl.Access, acl.Default, ObjectXattr, HistoryXattr, RestrictionsXattr, wire.SavedObjectXattr}

// checkXattrCount refuses a new attribute that would exceed XattrsMax.
func (o *Op) checkXattrCount(i *Inode, name string) error {
	count := i.Xattrs
	if count < XattrsMax || slices.Contains(uncountedXattrs, name) {
		return nil
	}
	for _, uncounted := range uncountedXattrs {
		if _, ok, err := o.FindXattr(i, uncounted); err != nil {
			return err
		} else if ok {
			count--
		}
	}
	if count < XattrsMax {
		return nil
	}
	return o.Reject(ashlar.NoSpace, "the file has reached the maximum number of extended attributes")
}

// xattrsChanged ends a change of an attribute.
func (o *Op) xattrsChanged(i *Inode, name string) (wire.Message, error) {
	if name == acl.Access {
		o.hooks().RestrictHistory(o, i)
		o.applyPermissionsToS3(i)
	}
	MakeExplicit(i)
	o.Stamp(i)
	o.Put(i)
	o.Log(o.Name).Name(i.Attr.Inode, name)
	return &wire.Empty{}, nil
}

// listXattr evaluates wire.ListXattr.
func (o *Op) listXattr(m *wire.ListXattr) (wire.Message, error) {
	o.Name = "listxattr"
	i, err := o.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	r := &wire.ListXattrReply{}
	if i.Xattrs == 0 {
		return r, nil
	}
	root := o.Cred.UID == 0
	lo, hi := key.Range64(key.KindXattr, m.Inode)
	o.Tx.Scan(lo, hi, func(k, _ []byte) bool {
		name := string(k[len(lo):])
		if root || !strings.HasPrefix(name, "trusted.") {
			r.Names = append(r.Names, name)
		}
		return true
	})
	return r, nil
}

// getXattrs evaluates wire.GetXattrs.
func (o *Op) getXattrs(m *wire.GetXattrs) (wire.Message, error) {
	o.Name = "getxattr"
	if !o.Cred.Checked {
		return nil, o.Fail(ashlar.Permission, "")
	}
	r := &wire.XattrsReply{}
	for _, ino := range m.Inodes {
		if _, err := o.Inode(ino); errors.Is(err, ashlar.Stale) {
			continue
		} else if err != nil {
			return nil, err
		}
		all, size, err := o.allXattrs(ino)
		if err != nil {
			return nil, err
		}
		if size <= wire.XattrsBytesMax {
			r.List = append(r.List, wire.Xattrs{Inode: ino, List: all})
		}
	}
	return r, nil
}

// allXattrs reads an inode's attributes, until they have more than wire.XattrsBytesMax.
func (o *Op) allXattrs(ino ashlar.Inode) (all []wire.Xattr, size int, err error) {
	lo, hi := key.Range64(key.KindXattr, ino)
	o.Tx.Scan(lo, hi, func(k, v []byte) bool {
		var x Xattr
		if err = key.Decode(v, &x); err != nil {
			err = ashlar.E(o.Name, ashlar.Corrupt, key.String(k), err)
			return false
		}
		name := string(k[len(lo):])
		all, size = append(all, wire.Xattr{Name: name, Value: x.Value}), size+len(name)+len(x.Value)
		return size <= wire.XattrsBytesMax
	})
	return all, size, err
}

// removeXattr evaluates wire.RemoveXattr.
func (o *Op) removeXattr(m *wire.RemoveXattr) (wire.Message, error) {
	o.Name = "removexattr"
	i, err := o.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	if err := o.checkXattr(i, m.Name, true); err != nil {
		return nil, err
	}
	if aclFlags[m.Name] != 0 {
		return o.removeACL(i, m.Name)
	}
	if _, ok, err := o.FindXattr(i, m.Name); err != nil {
		return nil, err
	} else if !ok {
		return nil, o.Fail(ashlar.NoAttr, m.Name)
	}
	o.deleteXattr(i, m.Name)
	if m.Name == capability {
		i.Attr.Flags &^= ashlar.HasCapability
	}
	return o.xattrsChanged(i, m.Name)
}

// removeACL removes a list; there may be none.
func (o *Op) removeACL(i *Inode, name string) (wire.Message, error) {
	if !o.Owns(i) {
		return nil, o.Fail(ashlar.NotOwner, name)
	}
	if i.Attr.Flags&aclFlags[name] == 0 {
		return &wire.Empty{}, nil
	}
	o.StoreACL(i, name, nil)
	return o.xattrsChanged(i, name)
}

// ReplaceXattr sets an extended attribute, or removes it if value is empty. The caller writes the inode.
func (o *Op) ReplaceXattr(i *Inode, name string, value []byte) {
	exists := i.Xattrs > 0
	if exists {
		_, exists = o.Tx.Get(key.Xattr(i.Attr.Inode, name))
	}
	switch {
	case len(value) > 0:
		if !exists {
			i.Xattrs++
		}
		o.storeXattr(i, name, value)
	case exists:
		o.deleteXattr(i, name)
	}
}
