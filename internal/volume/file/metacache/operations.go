package metacache

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// DoEntry runs an operation that answers with an Entry, and returns its
// attributes as they are seen here.
func (t *Tree) DoEntry(ctx context.Context, cred ashlar.Cred, m wire.Message) (ashlar.Attr, error) {
	var e wire.Entry
	if err := t.Do(ctx, cred, m, &e); err != nil {
		return ashlar.Attr{}, err
	}
	return t.files.Take(&e, false), nil
}

// Lookup finds a name in a directory, "." and ".." included.
func (t *Tree) Lookup(ctx context.Context, cred ashlar.Cred, parent ashlar.Inode, name string) (ashlar.Attr, error) {
	if cred.Checked {
		v := t.View()
		a, known, err := v.lookup(parent, name)
		if !known && (t.knowWhole(ctx, parent) || t.lookAhead(ctx, parent)) {
			a, known, err = t.View().lookup(parent, name)
		}
		if known {
			return a, err
		}
	}
	version := t.leases.versionOf(parent)
	a, err := t.DoEntry(ctx, cred, &wire.Lookup{Parent: parent, Name: name})
	if errors.Is(err, ashlar.NotExist) {
		t.leases.missing(parent, name, version)
	}
	return a, err
}

// lookup is Lookup of what is known here.
func (v View) lookup(parent ashlar.Inode, name string) (a ashlar.Attr, known bool, err error) {
	ino, ok := v.name(parent, name)
	if ok && ino == 0 {
		return a, true, ashlar.E("lookup", ashlar.NotExist, name, nil)
	}
	if ok {
		a, ok = v.Known(ino)
	}
	return a, ok, nil
}

// GetAttr returns the attributes of an inode.
func (t *Tree) GetAttr(ctx context.Context, cred ashlar.Cred, ino ashlar.Inode) (ashlar.Attr, error) {
	if a, ok := t.Known(ino); ok {
		return a, nil
	}
	return t.DoEntry(ctx, cred, &wire.GetAttr{Inode: ino})
}

// Entry returns an inode with its object.
func (t *Tree) Entry(ctx context.Context, cred ashlar.Cred, ino ashlar.Inode) (wire.Entry, error) {
	var e wire.Entry
	err := t.Do(ctx, cred, &wire.GetAttr{Inode: ino}, &e)
	return e, err
}

// Home returns the directory that holds the first name of an inode. It fails as wire.FindParent does.
func (t *Tree) Home(ctx context.Context, ino ashlar.Inode) (ashlar.Attr, error) {
	var e wire.Entry
	err := t.o.Meta.Do(ctx, ashlar.Cred{Checked: true}, &wire.FindParent{Inode: ino}, &e)
	return e.Attr, err
}

// Link gives an inode another name.
func (t *Tree) Link(ctx context.Context, cred ashlar.Cred, ino, parent ashlar.Inode, name string) (ashlar.Attr, error) {
	m := &wire.Link{Inode: ino, Parent: parent, Name: name}
	if a, ok := t.ChangeHere(&cred, m); ok {
		return a, nil
	}
	return t.DoEntry(ctx, cred, m)
}

type deleterKey struct{}

// WithDeleter returns a context whose removals name their deleter. See wire.Remove.
func WithDeleter(ctx context.Context, deleter uint32) context.Context {
	return context.WithValue(ctx, deleterKey{}, deleter)
}

// Remove takes a name away: unlink, or rmdir with dir.
func (t *Tree) Remove(ctx context.Context, cred ashlar.Cred, parent ashlar.Inode, name string, dir bool) (ashlar.Attr, error) {
	m := &wire.Remove{Parent: parent, Name: name, Dir: dir}
	m.Deleter, _ = ctx.Value(deleterKey{}).(uint32)
	if a, ok := t.ChangeHere(&cred, m); ok {
		return a, nil
	}
	if m.Closed = t.goes(parent, name); m.Closed != 0 {
		defer t.went(m.Closed)
	}
	defer t.leases.change(parent, name)()
	a, err := t.DoEntry(ctx, cred, m)
	if err == nil && a.Inode == m.Closed && a.Nlink == 0 {
		t.Returned([]ashlar.Inode{a.Inode}) // the leader took it as returned
		t.unlease(a.Inode)
	}
	return a, err
}

// Rename moves a name. It returns what has it, and what has lost its last name for that.
func (t *Tree) Rename(ctx context.Context, cred ashlar.Cred, m *wire.Rename) (moved, gone ashlar.Attr, err error) {
	if e, ok := t.here(&cred, m); ok {
		for k := range e.Also {
			if a := t.files.TakeAttr(e.Also[k].Attr, true); a.Nlink == 0 {
				gone = a
			}
		}
		return t.files.TakeAttr(e.Attr, true), gone, nil
	}
	defer t.leases.change(m.OldParent, m.OldName)()
	defer t.leases.change(m.NewParent, m.NewName)()
	var e wire.Entry
	if err := t.Do(ctx, cred, m, &e); err != nil {
		return moved, gone, err
	}
	t.leases.named(e.Attr.Inode, "")
	for k := range e.Also {
		if a := e.Also[k].Attr; a.Nlink == 0 {
			gone = a
		}
	}
	return t.files.Take(&e, false), gone, nil
}

// goes returns the file that a name leads to if that is known and it is not
// open here. Until went is called an open of it asks the leader.
func (t *Tree) goes(parent ashlar.Inode, name string) ashlar.Inode {
	ino, ok := t.CachedName(parent, name)
	if !ok || ino == 0 {
		return 0
	}
	t.files.Lock()
	defer t.files.Unlock()
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.firm(ino)
	if x == nil || t.files.IsOpen(ino) || x.attr.Type != ashlar.TypeFile {
		return 0
	}
	x.going = true
	return ino
}

func (t *Tree) went(ino ashlar.Inode) {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.m[ino]; x != nil {
		x.going = false
	}
}

// unlease forgets the lease on a file that is no more.
func (t *Tree) unlease(ino ashlar.Inode) {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.m[ino]; x != nil && x.giving == nil {
		x.mode = wire.LeaseNone
		l.remove(x)
	}
}

// Readlink reads a symbolic link.
func (t *Tree) Readlink(ctx context.Context, cred ashlar.Cred, ino ashlar.Inode) (string, error) {
	var r wire.ReadlinkReply
	err := t.o.Meta.Do(ctx, cred, &wire.Readlink{Inode: ino}, &r)
	return r.Target, err
}

// Readdir lists entries of a directory after a cookie.
func (t *Tree) Readdir(ctx context.Context, cred ashlar.Cred, m *wire.Readdir) (*wire.ReaddirReply, error) {
	if cred.Checked && m.Cookie == 0 {
		t.listAdded(ctx, m.Inode)
	}
	r, known := t.cachedDir(m)
	if known = known && cred.Checked; !known {
		r = new(wire.ReaddirReply)
		if err := t.Do(ctx, cred, m, r); err != nil {
			return nil, err
		}
	}
	if m.Plus {
		for k := range r.Entries {
			d := &r.Entries[k]
			d.Attr = t.files.Take(&wire.Entry{Attr: d.Attr, Object: d.Object}, false)
		}
	}
	return r, nil
}

// Listing is how far one that is made in parts has come.
type Listing struct {
	parts int
	last  uint64 // the cookie that it ends with, once it has two parts
}

// ReadOn is Readdir for the parts of a listing in turn. It leaves out what came into the
// directory since the second part was asked for, so that it ends whatever is made
// meanwhile, for each name that it tells say.
func (t *Tree) ReadOn(ctx context.Context, cred ashlar.Cred, l *Listing, m *wire.Readdir) (*wire.ReaddirReply, error) {
	if l.parts == 1 {
		var err error
		if l.last, err = t.lastCookie(ctx, cred, m.Inode); err != nil {
			return nil, err
		}
	}
	l.parts++
	r, err := t.Readdir(ctx, cred, m)
	if err != nil || l.last == 0 {
		return r, err
	}
	later := slices.IndexFunc(r.Entries, func(e wire.DirEntry) bool { return e.Cookie > l.last })
	if later >= 0 {
		r.Entries, r.EOF = r.Entries[:later], true
	}
	return r, nil
}

// lastCookie returns the cookie that a directory gave last, 0 if that can not be told.
func (t *Tree) lastCookie(ctx context.Context, cred ashlar.Cred, dir ashlar.Inode) (uint64, error) {
	if last, ok := t.lastListed(dir); ok {
		return last, nil
	}
	var r wire.ReaddirReply
	err := t.o.Meta.Do(ctx, cred, &wire.Readdir{Inode: dir, Cookie: wire.CookieLast, Limit: 1}, &r)
	if err != nil || len(r.Entries) == 0 {
		return 0, err
	}
	return r.Entries[0].Cookie, nil
}

// Access checks permission; mask as access(2).
func (t *Tree) Access(ctx context.Context, cred ashlar.Cred, ino ashlar.Inode, mask uint8) error {
	return t.o.Meta.Do(ctx, cred, &wire.Access{Inode: ino, Mask: mask}, nil)
}

// StatFS returns the space that there is for an inode.
func (t *Tree) StatFS(ctx context.Context, cred ashlar.Cred, ino ashlar.Inode) (wire.StatFSReply, error) {
	var r wire.StatFSReply
	err := t.o.Meta.Do(ctx, cred, &wire.StatFS{Inode: ino}, &r)
	return r, err
}

// StatSpace is StatFS for df: the free inodes of the disks limit InodesLeft too.
func (t *Tree) StatSpace(ctx context.Context, cred ashlar.Cred, ino ashlar.Inode) (wire.StatFSReply, error) {
	var r wire.StatFSReply
	err := t.o.Meta.Do(ctx, cred, &wire.StatSpace{Inode: ino}, &r)
	return r, err
}

// QuotaHeadroom returns by how much quotas allow a file to grow.
func (t *Tree) QuotaHeadroom(ctx context.Context, ino ashlar.Inode) (wire.FreeSpace, error) {
	var r wire.FreeSpace
	err := t.o.Meta.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetFreeSpace{Inode: ino}, &r)
	return r, err
}
