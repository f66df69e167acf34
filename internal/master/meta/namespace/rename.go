package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// move is a rename under way: a source name, and a target name that may lead
// nowhere yet (to is then nil). oldDir and newDir are one pointer if they are
// one directory.
type move struct {
	*wire.Rename
	oldDir, newDir *Inode
	from, to       *Inode
	fromD, toD     Dentry
	white          *Inode // what a whiteout leaves
}

func (v *move) exchange() bool    { return v.has(wire.RenameExchange) }
func (v *move) has(f uint32) bool { return v.Flags&f != 0 }
func (v *move) across() bool      { return v.oldDir != v.newDir }

// rename evaluates wire.Rename.
func (o *Op) rename(m *wire.Rename) (wire.Message, error) {
	o.Name = "rename"
	v := &move{Rename: m}
	if err := o.renameDirs(v); err != nil {
		return nil, err
	}
	if err := o.renameNames(v); err != nil {
		return nil, err
	}
	if err := o.renameLoop(v); err != nil {
		return nil, err
	}
	if v.to != nil && v.from.Attr.Inode == v.to.Attr.Inode {
		return o.entry(v.from), nil // two names of one file: nothing to do
	}
	if err := o.renameAllowed(v); err != nil {
		return nil, err
	}
	if err := o.renameProtections(v); err != nil {
		return nil, err
	}
	if err := o.quota().renameProjects(v); err != nil {
		return nil, err
	}
	if err := o.whiteout(v); err != nil {
		return nil, err
	}
	if err := o.hooks().BeforeRename(o, Move{From: v.from, To: v.to, OldDir: v.oldDir, NewDir: v.newDir, Exchange: v.exchange()}); err != nil {
		return nil, err
	}
	o.quota().noteQuota(v.from, true)
	if o.Summaries().DropSummary(v.from); v.to != nil {
		o.quota().noteQuota(v.to, v.exchange())
		o.Summaries().DropSummary(v.to)
	}
	if v.exchange() {
		o.exchange(v)
		o.Log("exchange")
	} else {
		o.moveName(v)
		o.Log("rename")
	}
	o.Stamp(v.from)
	o.Put(v.from)
	o.Put(v.oldDir)
	if v.across() {
		o.Put(v.newDir)
	}
	o.quota().resolveMovedQuotas()
	o.line.Name(m.OldParent, m.OldName).Text("to").Name(m.NewParent, m.NewName).Text("inode").Inode(v.from.Attr.Inode)
	return o.entry(v.from), nil
}

// renameDirs reads the two directories and refuses names that are none.
func (o *Op) renameDirs(v *move) (err error) {
	switch v.Flags &^ wire.RenameAcrossQuotas {
	case 0, wire.RenameNoReplace, wire.RenameExchange, wire.RenameWhiteout, wire.RenameWhiteout | wire.RenameNoReplace:
	default:
		return o.Reject(ashlar.Invalid, "the rename request has an unsupported combination of flags")
	}
	if v.oldDir, err = o.Directory(v.OldParent); err != nil {
		return err
	}
	v.newDir = v.oldDir
	if v.NewParent != v.OldParent {
		if v.newDir, err = o.Directory(v.NewParent); err != nil {
			return err
		}
	}
	switch {
	case v.oldDir.Volume != v.newDir.Volume:
		return o.Fail(ashlar.CrossVolume, "")
	case special(v.OldName):
		return o.Fail(ashlar.Busy, v.OldName)
	case special(v.NewName) && v.has(wire.RenameNoReplace):
		return o.Fail(ashlar.Exist, v.NewName)
	case special(v.NewName):
		return o.Fail(ashlar.Busy, v.NewName)
	}
	if err := o.CheckName(v.OldName); err != nil {
		return err
	}
	return o.CheckName(v.NewName)
}

// renameNames looks both names up.
func (o *Op) renameNames(v *move) error {
	var ok bool
	var err error
	if v.fromD, v.from, err = o.findExisting(v.oldDir, v.OldName); err != nil {
		return err
	}
	if v.toD, ok, err = o.Find(v.newDir, v.NewName); err != nil {
		return err
	}
	switch {
	case ok && v.has(wire.RenameNoReplace):
		return o.Fail(ashlar.Exist, v.NewName)
	case !ok && v.exchange():
		return o.Fail(ashlar.NotExist, v.NewName)
	case ok:
		v.to, err = o.Child(v.toD.Inode)
	}
	return err
}

// renameLoop refuses to put a directory below itself (N-4).
func (o *Op) renameLoop(v *move) error {
	if !v.across() {
		return nil
	}
	if v.from.Attr.Type == ashlar.TypeDir {
		if loop, err := o.isAncestor(v.from.Attr.Inode, v.newDir); err != nil {
			return err
		} else if loop {
			return o.Fail(ashlar.Loop, "")
		}
	}
	if v.to != nil && v.to.Attr.Type == ashlar.TypeDir {
		if loop, err := o.isAncestor(v.to.Attr.Inode, v.oldDir); err != nil {
			return err
		} else if loop && v.exchange() {
			return o.Fail(ashlar.Loop, "")
		} else if loop {
			return o.Fail(ashlar.NotEmpty, v.NewName)
		}
	}
	return nil
}

// renameAllowed checks permissions and types in the order of vfs_rename.
func (o *Op) renameAllowed(v *move) error {
	if err := o.CheckDelete(v.oldDir, v.from); err != nil {
		return err
	}
	fromDir := v.from.Attr.Type == ashlar.TypeDir
	if v.to == nil {
		if err := o.CheckCreate(v.newDir); err != nil {
			return err
		}
	} else {
		if err := o.CheckDelete(v.newDir, v.to); err != nil {
			return err
		}
		toDir := v.to.Attr.Type == ashlar.TypeDir
		switch {
		case v.exchange():
		case fromDir && !toDir:
			return o.Fail(ashlar.NotDir, v.NewName)
		case !fromDir && toDir:
			return o.Fail(ashlar.IsDir, v.NewName)
		}
		if v.across() && toDir && v.exchange() { // its ".." changes
			if err := o.CheckAccess(v.to, MayWrite); err != nil {
				return err
			}
		}
	}
	if v.across() && fromDir {
		if err := o.CheckAccess(v.from, MayWrite); err != nil {
			return err
		}
	}
	if v.to != nil && !v.exchange() && v.to.Entries > 0 {
		return o.Fail(ashlar.NotEmpty, v.NewName)
	}
	return nil
}

// renameProtections refuses a rename that would move or replace a locked object, or replace a bucket.
func (o *Op) renameProtections(v *move) error {
	switch err := o.checkMovable(v.from); {
	case err != nil || v.to == nil:
		return err
	case v.exchange():
		return o.checkMovable(v.to)
	}
	return o.checkRemovable(v.to)
}

// whiteout makes what a whiteout leaves under the old name.
func (o *Op) whiteout(v *move) error {
	if !v.has(wire.RenameWhiteout) {
		return nil
	}
	vol, err := o.Volume(v.oldDir.Volume)
	if err != nil {
		return err
	}
	v.white, err = o.newInode(&wire.Make{Type: ashlar.TypeChar}, v.oldDir, vol)
	return err
}

// moveName takes the source's name away and gives it the target's. A target
// that exists keeps its cookie, and otherwise the source does in its directory, so
// that a listing under way meets the name once.
func (o *Op) moveName(v *move) {
	var cookie uint64
	switch {
	case v.to == nil && !v.across():
		cookie = v.fromD.Cookie
		o.unsetName(v.oldDir.Attr.Inode, v.OldName)
		o.setName(v.newDir.Attr.Inode, v.NewName, v.fromD)
		o.Touch(v.oldDir)
		o.Touch(v.newDir)
	case v.to == nil:
		o.dropName(v.oldDir, v.OldName, v.fromD)
		cookie = o.addName(v.newDir, v.NewName, v.from)
	default:
		o.dropName(v.oldDir, v.OldName, v.fromD)
		cookie = v.toD.Cookie
		o.setName(v.newDir.Attr.Inode, v.NewName, Dentry{v.from.Attr.Inode, v.from.Attr.Type, cookie})
		o.Touch(v.newDir)
		o.Trash().trashName(v.newDir, v.NewName, v.to, v.newDir.Attr.Mtime, Removal{Replaced: true})
		o.unlink(v.to, v.newDir.Attr.Inode, cookie)
		// One directory came and one went, or none: newDir's Nlink stands.
	}
	o.relocate(v.from, v.oldDir.Attr.Inode, v.fromD.Cookie, v.newDir.Attr.Inode, cookie)
	if v.white != nil {
		o.AddLink(v.oldDir, v.OldName, v.white, true)
		o.Put(v.white)
	}
}

// exchange lets each name lead to what the other led to.
func (o *Op) exchange(v *move) {
	old, dir := v.oldDir.Attr.Inode, v.newDir.Attr.Inode
	o.setName(old, v.OldName, Dentry{v.to.Attr.Inode, v.to.Attr.Type, v.fromD.Cookie})
	o.setName(dir, v.NewName, Dentry{v.from.Attr.Inode, v.from.Attr.Type, v.toD.Cookie})
	o.relocate(v.from, old, v.fromD.Cookie, dir, v.toD.Cookie)
	o.relocate(v.to, dir, v.toD.Cookie, old, v.fromD.Cookie)
	if v.from.Attr.Type == ashlar.TypeDir {
		v.oldDir.Attr.Nlink--
		v.newDir.Attr.Nlink++
	}
	if v.to.Attr.Type == ashlar.TypeDir {
		v.oldDir.Attr.Nlink++
		v.newDir.Attr.Nlink--
	}
	o.Touch(v.oldDir)
	if v.across() {
		o.Touch(v.newDir)
	}
	o.Stamp(v.to)
	o.Put(v.to)
}
