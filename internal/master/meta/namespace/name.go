package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// Find reads the dentry of a name.
func (o *Op) Find(dir *Inode, name string) (d Dentry, ok bool, err error) {
	if o.cache != nil {
		return o.cache.LoadName(dir.Attr.Inode, name)
	}
	r := new(Dentry)
	ok, err = key.Load(o.Tx, key.Dentry(dir.Attr.Inode, name), r)
	return *r, ok, err
}

// findExisting reads the dentry and the inode of a name that must exist.
func (o *Op) findExisting(dir *Inode, name string) (Dentry, *Inode, error) {
	d, ok, err := o.Find(dir, name)
	if err != nil {
		return d, nil, err
	}
	if !ok {
		return d, nil, o.Fail(ashlar.NotExist, name)
	}
	i, err := o.Child(d.Inode)
	return d, i, err
}

// Child reads an inode that a directory entry or an index refers to. A missing one is ashlar.Corrupt (N-2).
func (o *Op) Child(ino ashlar.Inode) (*Inode, error) {
	i, err := o.Inode(ino)
	if ashlar.KindOf(err) == ashlar.Stale {
		return nil, ashlar.E(o.Name, ashlar.Corrupt, key.String(key.Inode(ino)), err)
	}
	return i, err
}

// setName writes both keys of a name (N-2).
func (o *Op) setName(dir ashlar.Inode, name string, d Dentry) {
	if o.cache != nil {
		o.cache.StoreName(dir, name, d.Inode)
		return
	}
	o.SetKey(key.Dentry(dir, name), key.EncodeSize(&d, 18))
	l := Listed{Inode: d.Inode, Type: d.Type, Name: name}
	o.SetKey(key.Cookie(dir, d.Cookie), key.EncodeSize(&l, 16+len(name)))
}

// unsetName deletes the key of a name under which it is found.
func (o *Op) unsetName(dir ashlar.Inode, name string) {
	if o.cache != nil {
		o.cache.StoreName(dir, name, 0)
		return
	}
	o.DeleteKey(key.Dentry(dir, name))
}

// addName puts a new name into a directory under its next cookie. The caller
// writes the directory back.
func (o *Op) addName(dir *Inode, name string, i *Inode) (cookie uint64) {
	cookie = dir.NextCookie
	dir.NextCookie++
	dir.Entries++
	o.Summaries().noteGrowth(dir)
	if i.Attr.Type == ashlar.TypeDir {
		dir.Attr.Nlink++
	}
	o.Touch(dir)
	o.setName(dir.Attr.Inode, name, Dentry{Inode: i.Attr.Inode, Type: i.Attr.Type, Cookie: cookie})
	return cookie
}

// dropName takes a name out of a directory. The caller writes the directory
// back.
func (o *Op) dropName(dir *Inode, name string, d Dentry) {
	o.unsetName(dir.Attr.Inode, name)
	if o.cache == nil {
		o.DeleteKey(key.Cookie(dir.Attr.Inode, d.Cookie))
	}
	dir.Entries--
	if d.Type == ashlar.TypeDir {
		dir.Attr.Nlink--
	}
	o.Touch(dir)
}

// AddLink gives an inode a new name in a directory (N-2, N-3). first says that it has no other name. The caller
// counts the name in the inode's Nlink, and writes the inode and the directory.
func (o *Op) AddLink(dir *Inode, name string, i *Inode, first bool) {
	switch cookie := o.addName(dir, name, i); {
	case first:
		i.Parent, i.Cookie = dir.Attr.Inode, cookie
	case o.cache == nil:
		o.SetKey(key.Link(i.Attr.Inode, dir.Attr.Inode, cookie), key.EncodeSize(&key.Mark{}, 1))
	}
}

// DropLink takes a name from a file that is about to get another name or an index entry. It bypasses the trash.
// The caller releases or writes the file, and writes the directory.
func (o *Op) DropLink(dir *Inode, name string, d Dentry, i *Inode) {
	o.Summaries().DropSummary(i)
	o.dropName(dir, name, d)
	o.detach(i, dir.Attr.Inode, d.Cookie)
	i.Attr.Nlink--
}

// RemoveLink removes a name as unlink(2) does, but bypasses the trash. The caller writes the directory.
func (o *Op) RemoveLink(dir *Inode, name string, d Dentry, i *Inode) {
	o.Summaries().DropSummary(i)
	o.dropName(dir, name, d)
	o.unlink(i, dir.Attr.Inode, d.Cookie)
}

// detach takes a place from an inode that has others left, making another one
// its home if need be.
func (o *Op) detach(i *Inode, dir ashlar.Inode, cookie uint64) {
	if o.cache != nil {
		return
	}
	if i.Parent != dir || i.Cookie != cookie {
		o.DeleteKey(key.Link(i.Attr.Inode, dir, cookie))
		return
	}
	var next []byte
	lo, hi := key.Range64(key.KindLink, i.Attr.Inode)
	o.Tx.Scan(lo, hi, func(k, _ []byte) bool {
		next = append(next, k...)
		return false
	})
	if next == nil {
		return // its last name
	}
	i.Parent, i.Cookie = ashlar.Inode(key.Tail64(next, 1)), key.Tail64(next, 2)
	o.DeleteKey(next)
}

// relocate moves one place of an inode to another.
func (o *Op) relocate(i *Inode, from ashlar.Inode, fromCookie uint64, to ashlar.Inode, toCookie uint64) {
	if o.cache != nil || i.Parent == from && i.Cookie == fromCookie {
		i.Parent, i.Cookie = to, toCookie
		return
	}
	o.DeleteKey(key.Link(i.Attr.Inode, from, fromCookie))
	o.SetKey(key.Link(i.Attr.Inode, to, toCookie), key.EncodeSize(&key.Mark{}, 1))
}

// unlink takes the place (dir, cookie) from an inode whose name there is gone
// already, and the inode with it if that was its last and nobody has it open.
func (o *Op) unlink(i *Inode, dir ashlar.Inode, cookie uint64) {
	if i.Attr.Type == ashlar.TypeDir {
		i.Attr.Nlink = 0
	} else {
		i.Attr.Nlink--
	}
	o.Stamp(i)
	switch {
	case i.Attr.Nlink == 0 && o.cache != nil:
		o.Put(i)
	case i.Attr.Nlink > 0:
		o.detach(i, dir, cookie)
		if i.Attr.Nlink == 1 {
			o.quota().followHome(i)
		}
		o.Put(i)
	default:
		o.Release(i)
	}
}

// Release writes an inode that has lost a reference. If that was the last one, the inode becomes
// an orphan while it is open, and is trashed or destroyed otherwise.
func (o *Op) Release(i *Inode) {
	switch {
	case i.Attr.Nlink > 0 || o.ProtectionOf(i).Entries > 0:
		o.Put(i)
	case o.Env.Opens.IsOpen(i.Attr.Inode) || i.Attr.Type == ashlar.TypeFile && Shared(o.Tx, i.Attr.Inode):
		key.StoreMark(o.Tx, key.Orphan(i.Attr.Inode))
		o.Put(i)
	default:
		o.Trash().trashOrDestroy(i)
	}
}

// Destroy deletes an inode without a name, with its attributes and records. It queues the deletion of its data.
func (o *Op) Destroy(i *Inode) {
	ino := i.Attr.Inode
	o.DeleteKey(key.Inode(ino))
	o.SetProtection(i, Protection{})
	if i.Attr.Type == ashlar.TypeDir {
		o.Summaries().EndSummarized(ino)
	} else if o.cache == nil {
		if _, ok := o.Tx.Get(key.ImageWriter(ino)); ok {
			o.Tx.Delete(key.ImageWriter(ino))
		}
	}
	if i.Xattrs > 0 {
		o.Snapshots().deleteXattrs(ino, xattrsAtOnce)
	}
	if i.LayerChanging {
		o.Snapshots().discardDuringChange(i)
	} else {
		o.discard(i)
	}
	o.countGone(i)
}

// isAncestor tells whether a is d or above d (N-4).
func (o *Op) isAncestor(a ashlar.Inode, d *Inode) (bool, error) {
	for {
		if d.Attr.Inode == a {
			return true, nil
		}
		if d.Parent == d.Attr.Inode {
			return false, nil
		}
		up, err := o.Inode(d.Parent)
		if err != nil {
			return false, err
		}
		d = up
	}
}

// Path returns a path of an inode within its volume, for people and for
// hints; ok is false if it has no name any more or a directory above it has
// none.
func Path(tx key.Tx, ino ashlar.Inode) (path string, ok bool) {
	o := &Op{Tx: tx, Name: "path"}
	i, err := o.Inode(ino)
	if err != nil || i.Attr.Nlink == 0 {
		return "", false
	}
	for i.Parent != i.Attr.Inode && len(path) <= ashlar.PathMax {
		var l Listed
		if ok, err := key.Load(tx, key.Cookie(i.Parent, i.Cookie), &l); !ok || err != nil {
			return "", false
		}
		path = "/" + l.Name + path
		if i, err = o.Inode(i.Parent); err != nil {
			return "", false
		}
	}
	if path == "" {
		path = "/"
	}
	return path, len(path) <= ashlar.PathMax
}

// JoinShort appends a name to a path. It leaves out the middle of a path that exceeds PATH_MAX.
func JoinShort(dir, name string) string {
	const half = (ashlar.PathMax + ashlar.NameMax) / 2
	path := dir + "/" + name
	if len(path) > 2*half+3 {
		return path[:half] + "..." + path[len(path)-half:]
	}
	return path
}
