package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// remove evaluates wire.Remove: unlink(2), or rmdir(2) with Dir.
func (o *Op) remove(m *wire.Remove) (wire.Message, error) {
	o.Name = "unlink"
	if m.Dir {
		o.Name = "rmdir"
	}
	dir, err := o.Directory(m.Parent)
	if err != nil {
		return nil, err
	}
	switch {
	case special(m.Name) && !m.Dir:
		return nil, o.Fail(ashlar.IsDir, m.Name)
	case m.Name == ".":
		return nil, o.Fail(ashlar.Invalid, m.Name)
	case m.Name == "..":
		return nil, o.Fail(ashlar.NotEmpty, m.Name)
	}
	if err := o.CheckName(m.Name); err != nil {
		return nil, err
	}
	d, i, err := o.findExisting(dir, m.Name)
	if err != nil {
		return nil, err
	}
	if err := o.CheckDelete(dir, i); err != nil {
		return nil, err
	}
	switch {
	case m.Dir && i.Attr.Type != ashlar.TypeDir:
		return nil, o.Fail(ashlar.NotDir, m.Name)
	case !m.Dir && i.Attr.Type == ashlar.TypeDir:
		return nil, o.Fail(ashlar.IsDir, m.Name)
	case m.Dir && i.Entries > 0:
		return nil, o.Fail(ashlar.NotEmpty, m.Name)
	}
	if err := o.checkRemovable(i); err != nil {
		return nil, err
	}
	o.hooks().RestrictHistory(o, i)
	o.quota().noteQuota(i, false)
	o.Summaries().DropSummary(i)
	o.Trash().DeleteName(dir, m.Name, d, i, m.Deleter)
	o.Put(dir)
	o.Log(o.Name).Name(m.Parent, m.Name).Text("inode").Inode(d.Inode)
	return o.entry(i), nil
}

// RemoveDirectory removes an empty directory.
func (o *Op) RemoveDirectory(parent *Inode, name string, dir *Inode) {
	o.quota().noteQuota(dir, false)
	o.Trash().DeleteName(parent, name, Dentry{Type: ashlar.TypeDir, Cookie: dir.Cookie}, dir, 0)
	o.Put(parent)
}
