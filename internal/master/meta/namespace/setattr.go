package namespace

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const setTimes = wire.SetAtime | wire.SetMtime | wire.SetCtime
const setNow = wire.SetAtimeNow | wire.SetMtimeNow

// setAttr evaluates wire.SetAttr: chmod(2), chown(2), utimensat(2) and
// truncate(2) in one, with the checks of each.
func (o *Op) setAttr(m *wire.SetAttr) (wire.Message, error) {
	o.Name = "setattr"
	i, err := o.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	if err := o.maySetAttr(m, i); err != nil {
		return nil, err
	}
	if err := o.CheckUnlocked(i); err != nil {
		return nil, err
	}
	if err := o.owners().checkChown(m, i); err != nil {
		return nil, err
	}
	if m.Valid&(wire.SetMode|wire.SetUID|wire.SetGID) != 0 {
		MakeExplicit(i)
	}
	if m.Valid&wire.SetSize != 0 {
		if err := o.Resize(i, m.Size); err != nil {
			return nil, err
		}
	}
	o.setOwner(m, i)
	if m.Valid&wire.SetMode != 0 {
		if err := o.setMode(m, i); err != nil {
			return nil, err
		}
	}
	if m.Valid&(wire.SetMode|wire.SetUID|wire.SetGID) != 0 {
		o.hooks().RestrictHistory(o, i)
	}
	if m.Valid != 0 {
		o.Stamp(i)
	}
	o.setTimes(m, i)
	o.Put(i)
	o.Log("setattr").Inode(m.Inode).Text("fields").Number(uint64(m.Valid))
	if m.Valid&wire.SetSize != 0 {
		o.Log("size").Number(m.Size)
	}
	return o.entry(i), nil
}

// maySetAttr checks that the fields make sense and that the caller may set
// them.
func (o *Op) maySetAttr(m *wire.SetAttr, i *Inode) error {
	a, c := &i.Attr, o.Cred
	if m.Valid&wire.SetSize != 0 {
		switch {
		case a.Type == ashlar.TypeDir:
			return o.Fail(ashlar.IsDir, "")
		case a.Type != ashlar.TypeFile:
			return o.Reject(ashlar.Invalid, "the file is not a regular file")
		}
		if err := o.checkContent(i); err != nil {
			return err
		}
		if err := o.CheckSize(i, m.Size); err != nil {
			return err
		}
		if err := o.CheckAccess(i, MayWrite); err != nil {
			return err
		}
	}
	if c.Checked || c.UID == 0 {
		return nil
	}
	switch {
	case m.Valid&wire.SetUID != 0 && (m.UID != a.UID || c.UID != a.UID):
		return o.Reject(ashlar.NotOwner, "only root can change the owner")
	case m.Valid&wire.SetGID != 0 && (c.UID != a.UID || m.GID != a.GID && !c.Has(m.GID)):
		return o.Reject(ashlar.NotOwner, "only the owner can change the group, and only to one of the owner's groups")
	case m.Valid&wire.SetMode != 0 && c.UID != a.UID:
		return o.Reject(ashlar.NotOwner, "only the owner can change the mode")
	case m.Valid&setTimes != 0 && c.UID != a.UID:
		return o.Reject(ashlar.NotOwner, "only the owner can set the timestamps")
	case m.Valid&setNow != 0 && c.UID != a.UID:
		return o.CheckAccess(i, MayWrite)
	}
	return nil
}

// setOwner changes owner and group; whoever does it, a file loses its setuid
// and setgid bits and its capabilities (chown(2)), unless a mode comes with it.
func (o *Op) setOwner(m *wire.SetAttr, i *Inode) {
	if m.Valid&(wire.SetUID|wire.SetGID|wire.SetKill) == 0 {
		return
	}
	if i.Attr.Type != ashlar.TypeDir {
		o.dropSetid(i) // by the group that it was in
		o.dropCapability(i)
	}
	uid, gid := m.OwnerAfter(&i.Attr)
	o.Chown(i, uid, gid)
}

// setMode changes the mode; setgid is dropped for a caller outside the group.
func (o *Op) setMode(m *wire.SetAttr, i *Inode) error {
	i.Attr.Mode = m.Mode & ashlar.ModeMask
	if !o.Cred.Checked && o.Cred.UID != 0 && !o.Cred.Has(i.Attr.GID) {
		i.Attr.Mode &^= ashlar.ModeSetgid
	}
	o.applyPermissionsToS3(i)
	return o.chmodACL(i)
}

func (o *Op) setTimes(m *wire.SetAttr, i *Inode) {
	a, was := &i.Attr, i.Attr.Mtime
	if m.Valid&wire.SetAtime != 0 {
		a.Atime = m.Atime
	}
	if m.Valid&wire.SetAtimeNow != 0 {
		a.Atime = o.Env.Now
	}
	if m.Valid&wire.SetMtime != 0 {
		a.Mtime = m.Mtime
	}
	if m.Valid&wire.SetMtimeNow != 0 {
		a.Mtime = o.Env.Now
	}
	if m.Valid&wire.SetCtime != 0 {
		a.Ctime = m.Ctime
	}
	if a.Mtime != was {
		a.Version++
	}
}

// accessed evaluates wire.Accessed.
func (o *Op) accessed(m *wire.Accessed) (wire.Message, error) {
	o.Name = "accessed"
	set := uint64(0)
	for _, a := range m.List {
		if wire.InSnapshot(a.Inode) {
			continue
		}
		i, err := o.Inode(a.Inode)
		if err == nil {
			err = o.CheckAccess(i, MayRead)
		}
		switch {
		case errors.Is(err, ashlar.Stale) || errors.Is(err, ashlar.Permission) || err == nil && i.Attr.Atime != a.Was:
			continue
		case err != nil:
			return nil, err
		}
		i.Attr.Atime = a.At
		o.Put(i)
		set++
	}
	if set > 0 {
		o.Log("accessed").Number(set)
	}
	return &wire.Empty{}, nil
}
