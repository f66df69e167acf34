package namespace

import (
	"math"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var typeWords = map[ashlar.FileType]string{
	ashlar.TypeFIFO: "fifo", ashlar.TypeChar: "char", ashlar.TypeDir: "dir", ashlar.TypeBlock: "block",
	ashlar.TypeFile: "file", ashlar.TypeSymlink: "symlink", ashlar.TypeSocket: "socket",
}

// make evaluates wire.Make. An existing regular file is returned as it is:
// whether the caller may open it is for Open and Access to say.
func (o *Op) make(m *wire.Make) (wire.Message, error) {
	o.Name = "make"
	dir, err := o.Directory(m.Parent)
	if err != nil {
		return nil, err
	}
	if m.Unnamed {
		return o.makeUnnamed(m, dir)
	}
	if err := o.checkNewName(m.Name); err != nil {
		return nil, err
	}
	d, ok, err := o.Find(dir, m.Name)
	if err != nil {
		return nil, err
	}
	if ok {
		return o.makeExisting(m, &d)
	}
	if err := o.CheckCreate(dir); err != nil {
		return nil, err
	}
	if err := o.checkMake(m, dir); err != nil {
		return nil, err
	}
	vol, err := o.Volume(dir.Volume)
	if err != nil {
		return nil, err
	}
	if err := o.countNew(dir); err != nil {
		return nil, err
	}
	i, err := o.newInode(m, dir, vol)
	if err != nil {
		return nil, err
	}
	o.AddLink(dir, m.Name, i, true)
	o.Put(i)
	o.Put(dir)
	o.Log("make").Text(typeWords[m.Type]).Name(m.Parent, m.Name).Text("inode").Inode(i.Attr.Inode)
	e := o.entry(i)
	if m.Open {
		e = o.named(i)
	}
	e.Created = true
	return e, nil
}

// makeUnnamed makes a file without a name (O_TMPFILE): an orphan, which the
// leader registers as open.
func (o *Op) makeUnnamed(m *wire.Make, dir *Inode) (wire.Message, error) {
	if m.Type != ashlar.TypeFile || !m.Open {
		return nil, o.Reject(ashlar.Invalid, "an unnamed file must be a regular file and must be opened when it is created")
	}
	if err := o.CheckCreate(dir); err != nil {
		return nil, err
	}
	vol, err := o.Volume(dir.Volume)
	if err != nil {
		return nil, err
	}
	if err := o.pools().checkUnnamed(dir, vol); err != nil {
		return nil, err
	}
	if err := o.countNew(dir); err != nil {
		return nil, err
	}
	i, err := o.newInode(m, dir, vol)
	if err != nil {
		return nil, err
	}
	i.Attr.Nlink = 0
	if !m.Exclusive {
		i.Attr.Flags |= ashlar.Linkable
	}
	key.StoreMark(o.Tx, key.Orphan(i.Attr.Inode))
	o.Put(i)
	o.Log("make file without a name inode").Inode(i.Attr.Inode)
	e := o.entry(i)
	e.Created = true
	return e, nil
}

// makeExisting answers for a name that is taken.
func (o *Op) makeExisting(m *wire.Make, d *Dentry) (wire.Message, error) {
	switch {
	case m.Exclusive || m.Type != ashlar.TypeFile:
		return nil, o.Fail(ashlar.Exist, m.Name)
	case d.Type == ashlar.TypeDir:
		return nil, o.Fail(ashlar.IsDir, m.Name)
	case d.Type != ashlar.TypeFile:
		return nil, o.Fail(ashlar.Exist, m.Name)
	}
	i, err := o.Child(d.Inode)
	if err != nil {
		return nil, err
	}
	return o.entry(i), nil
}

// checkMake checks what depends on the type.
func (o *Op) checkMake(m *wire.Make, dir *Inode) error {
	switch m.Type {
	case ashlar.TypeDir:
		if dir.Attr.Nlink == math.MaxUint32 {
			return o.Fail(ashlar.TooManyLinks, "")
		}
	case ashlar.TypeSymlink:
		switch {
		case m.Target == "":
			return o.Reject(ashlar.NotExist, "the target of the symbolic link is empty")
		case len(m.Target) > ashlar.SymlinkMax:
			return o.Reject(ashlar.NameTooLong, "the target of the symbolic link is too long")
		case strings.IndexByte(m.Target, 0) >= 0:
			return o.Reject(ashlar.Invalid, "the target of the symbolic link contains a NUL byte")
		}
	case ashlar.TypeChar, ashlar.TypeBlock:
		if !o.Cred.Checked && o.Cred.UID != 0 {
			return o.Reject(ashlar.NotOwner, "only root can create a device file")
		}
	case ashlar.TypeFile, ashlar.TypeFIFO, ashlar.TypeSocket:
	default:
		return o.Reject(ashlar.Invalid, "cannot create a file of an unknown file type")
	}
	return nil
}

// groupIn returns the group of the caller's new inodes in a directory.
func (o *Op) groupIn(dir *Inode) uint32 {
	if dir.Attr.Mode&ashlar.ModeSetgid != 0 {
		return dir.Attr.GID
	}
	return o.Cred.GID
}

// newInode makes the inode of a new name: the caller's, in the group of a
// setgid directory if it is in one.
func (o *Op) newInode(m *wire.Make, dir *Inode, vol *Volume) (*Inode, error) {
	now := o.Env.Now
	i := o.record()
	*i = Inode{Volume: dir.Volume, Attr: ashlar.Attr{
		Gen: 1, Type: m.Type, Mode: m.Mode & ashlar.ModeMask, Nlink: 1, UID: o.Cred.UID, GID: o.groupIn(dir),
		Atime: now, Mtime: now, Ctime: now, Btime: now, Project: dir.Attr.Project, Version: 1,
	}}
	a := &i.Attr
	if dir.Attr.Mode&ashlar.ModeSetgid != 0 {
		if m.Type == ashlar.TypeDir {
			a.Mode |= ashlar.ModeSetgid
		} else if a.Mode&(ashlar.ModeSetgid|0o010) == ashlar.ModeSetgid|0o010 && !o.Cred.Checked && o.Cred.UID != 0 && !o.Cred.Has(a.GID) {
			a.Mode &^= ashlar.ModeSetgid
		}
	}
	p := ashlar.PartitionOf(dir.Attr.Inode)
	n := uint64(1)
	if m.Type == ashlar.TypeFile {
		n = 2 // the inode and its first layer
	}
	id, err := o.numbers(p, n)
	if err != nil {
		return nil, err
	}
	a.Inode = ashlar.InPartition[ashlar.Inode](p, id)
	switch m.Type {
	case ashlar.TypeDir:
		a.Nlink, a.Size, i.NextCookie = 2, ashlar.DirectorySize, CookieFirst
	case ashlar.TypeFile:
		i.Object = o.freshObject(ashlar.InPartition[ashlar.LayerID](p, id+1), o.pools().destinationIn(vol, dir))
		if atime, mtime, ok := m.Times(); ok {
			a.Atime, a.Mtime = atime, mtime
		}
	case ashlar.TypeSymlink:
		a.Mode, a.Size, i.Target = 0o777, uint64(len(m.Target)), m.Target
	case ashlar.TypeChar, ashlar.TypeBlock:
		a.Rdev = m.Rdev
	}
	return i, o.inheritACL(i, dir, m.Umask)
}

// link evaluates wire.Link.
func (o *Op) link(m *wire.Link) (wire.Message, error) {
	o.Name = "link"
	i, err := o.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	dir, err := o.Directory(m.Parent)
	if err != nil {
		return nil, err
	}
	if err := o.checkNewName(m.Name); err != nil {
		return nil, err
	}
	if _, ok, err := o.Find(dir, m.Name); err != nil {
		return nil, err
	} else if ok {
		return nil, o.Fail(ashlar.Exist, m.Name)
	}
	if i.Volume != dir.Volume {
		return nil, o.Fail(ashlar.CrossVolume, "")
	}
	if err := o.CheckCreate(dir); err != nil {
		return nil, err
	}
	switch {
	case i.Attr.Type == ashlar.TypeDir:
		return nil, o.Reject(ashlar.NotOwner, "cannot create a hard link to a directory")
	case i.Attr.Nlink == 0 && i.Attr.Flags&ashlar.Linkable == 0:
		return nil, o.Reject(ashlar.NotExist, "the file was removed")
	case i.Attr.Nlink >= ashlar.LinkMax:
		return nil, o.Fail(ashlar.TooManyLinks, "")
	}
	if err := o.CheckUnlocked(i); err != nil {
		return nil, err
	}
	if err := o.quota().moveLink(i, dir); err != nil {
		return nil, err
	}
	o.Summaries().DropSummary(i)
	first := i.Attr.Nlink == 0
	if first {
		o.Tx.Delete(key.Orphan(m.Inode))
		i.Attr.Flags &^= ashlar.Linkable
	}
	o.AddLink(dir, m.Name, i, first)
	i.Attr.Nlink++
	o.Stamp(i)
	o.Put(i)
	o.Put(dir)
	o.Log("link").Name(m.Parent, m.Name).Text("inode").Inode(m.Inode)
	return o.entry(i), nil
}

// ImplicitDir is the flag of a directory that was created for the key of an object. Deleting the last
// object in it removes it. The bit is that of ashlar.WriteOnce, which only files have.
const ImplicitDir = ashlar.WriteOnce

// MakeExplicit keeps a directory whose permissions or attributes were set. If it were removed and
// created again for the next object, they would be lost.
func MakeExplicit(i *Inode) {
	if i.Attr.Type == ashlar.TypeDir {
		i.Attr.Flags &^= ImplicitDir
	}
}

// MakeDirectory creates a directory under a name that is free.
func (o *Op) MakeDirectory(parent *Inode, name string, mode, umask uint16, flags uint8) (*Inode, error) {
	m := &wire.Make{Type: ashlar.TypeDir, Mode: mode, Umask: umask}
	if err := o.CheckCreate(parent); err != nil {
		return nil, err
	}
	if err := o.checkMake(m, parent); err != nil {
		return nil, err
	}
	if err := o.countNew(parent); err != nil {
		return nil, err
	}
	dir, err := o.newInode(m, parent, nil)
	if err != nil {
		return nil, err
	}
	dir.Attr.Flags |= flags
	o.AddLink(parent, name, dir, true)
	o.Put(dir)
	o.Put(parent)
	return dir, nil
}

// NewUnnamedFile returns an empty file without a name that counts towards the same quotas as a new file in dir. The caller
// writes it. The file is in the pool of the directory poolDir.
func (o *Op) NewUnnamedFile(dir, poolDir *Inode) (*Inode, error) {
	vol, err := o.Volume(dir.Volume)
	if err != nil {
		return nil, err
	}
	bare := &Inode{Volume: dir.Volume, Attr: ashlar.Attr{Inode: poolDir.Attr.Inode, Type: ashlar.TypeDir, Project: dir.Attr.Project}} // to inherit no ACL
	if err := o.countNew(dir); err != nil {
		return nil, err
	}
	bare.Attr.Mode, bare.Attr.GID = dir.Attr.Mode&ashlar.ModeSetgid, dir.Attr.GID
	i, err := o.newInode(&wire.Make{Type: ashlar.TypeFile, Mode: 0o600}, bare, vol)
	if err != nil {
		return nil, err
	}
	i.Attr.Nlink = 0
	return i, nil
}

// NewUnnamedDataFile is NewUnnamedFile for a file that gets data before it has a name.
func (o *Op) NewUnnamedDataFile(dir, poolDir *Inode) (*Inode, error) {
	vol, err := o.Volume(dir.Volume)
	if err != nil {
		return nil, err
	}
	if err := o.pools().checkUnnamed(poolDir, vol); err != nil {
		return nil, err
	}
	return o.NewUnnamedFile(dir, poolDir)
}
