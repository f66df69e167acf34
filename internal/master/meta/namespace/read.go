package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lookup evaluates wire.Lookup.
func (o *Op) lookup(m *wire.Lookup) (wire.Message, error) {
	o.Name = "lookup"
	dir, err := o.Directory(m.Parent)
	if err != nil {
		return nil, err
	}
	switch m.Name {
	case ".":
		return o.entry(dir), nil
	case "..":
		up, err := o.Inode(dir.Parent)
		if err != nil {
			return nil, err
		}
		return o.entry(up), nil
	}
	if err := o.CheckName(m.Name); err != nil {
		return nil, err
	}
	_, i, err := o.findExisting(dir, m.Name)
	if err != nil {
		return nil, err
	}
	e := o.entry(i)
	e.Also = []wire.Leased{{Attr: dir.Attr}}
	return e, nil
}

// getAttr evaluates wire.GetAttr.
func (o *Op) getAttr(m *wire.GetAttr) (wire.Message, error) {
	o.Name = "getattr"
	i, err := o.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	return o.entry(i), nil
}

// findParent evaluates wire.FindParent.
func (o *Op) findParent(m *wire.FindParent) (wire.Message, error) {
	o.Name = "find directory"
	i, err := o.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	if _, named := Path(o.Tx, m.Inode); !named || IsVolumeRoot(i) {
		return nil, o.Fail(ashlar.NotExist, "")
	}
	dir, err := o.Inode(i.Parent)
	if err != nil {
		return nil, err
	}
	return &wire.Entry{Attr: dir.Attr}, nil
}

// findPath evaluates wire.FindPath.
func (o *Op) findPath(m *wire.FindPath) (wire.Message, error) {
	o.Name = "find path"
	if _, err := o.Inode(m.Inode); err != nil {
		return nil, err
	}
	switch path, fits := Path(o.Tx, m.Inode); {
	case path == "":
		return nil, o.Fail(ashlar.NotExist, "")
	case fits:
		return &wire.FoundPath{Path: path}, nil
	}
	return &wire.FoundPath{}, nil
}

// readlink evaluates wire.Readlink.
func (o *Op) readlink(m *wire.Readlink) (wire.Message, error) {
	o.Name = "readlink"
	i, err := o.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	if i.Attr.Type != ashlar.TypeSymlink {
		return nil, o.Reject(ashlar.Invalid, "the file is not a symbolic link")
	}
	return &wire.ReadlinkReply{Target: i.Target}, nil
}

// access evaluates wire.Access; it asks, so Cred.Checked means nothing.
func (o *Op) access(m *wire.Access) (wire.Message, error) {
	o.Name = "access"
	i, err := o.Inode(m.Inode)
	switch {
	case err != nil:
		return nil, err
	case m.Mask > MayRead|MayWrite|MayExec:
		return nil, o.Reject(ashlar.Invalid, "the permission check has unknown bits in its access mask")
	}
	if m.Mask&MayWrite != 0 {
		if err := checkLive(o.Name, m.Inode); err != nil {
			return nil, err
		}
	}
	if err := o.check(i, uint16(m.Mask)); err != nil {
		return nil, err
	}
	return &wire.Empty{}, nil
}

// readdirBytes bounds an answer well below a frame's body.
const readdirBytes = 2 << 20

// readdir evaluates wire.Readdir. With Plus the caller must also be able to
// search the directory; one that is not asks without.
func (o *Op) readdir(m *wire.Readdir) (wire.Message, error) {
	o.Name = "readdir"
	dir, err := o.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	if dir.Attr.Type != ashlar.TypeDir {
		return nil, o.Fail(ashlar.NotDir, "")
	}
	mask := uint16(MayRead)
	if m.Plus {
		mask |= MayExec
	}
	if err := o.CheckAccess(dir, mask); err != nil {
		return nil, err
	}
	r := &wire.ReaddirReply{Plus: m.Plus, Parent: dir.Parent, Dir: wire.Leased{Attr: dir.Attr}}
	if m.Cookie == wire.CookieLast {
		r.Entries = []wire.DirEntry{{Cookie: dir.NextCookie - 1}}
	}
	if dir.Entries == 0 || m.Cookie >= dir.NextCookie {
		r.EOF = true
		return r, nil
	}
	if err := o.list(r, m); err != nil {
		return nil, err
	}
	if m.Plus {
		return r, o.listAttrs(r)
	}
	return r, nil
}

// list fills in names by cookie.
func (o *Op) list(r *wire.ReaddirReply, m *wire.Readdir) error {
	limit := int(m.Limit)
	if limit == 0 || limit > wire.ReaddirMax {
		limit = wire.ReaddirMax
	}
	_, hi := key.Range64(key.KindCookie, m.Inode)
	var failed error
	size := 0
	r.EOF = true
	o.Tx.Scan(key.Cookie(m.Inode, m.Cookie+1), hi, func(k, v []byte) bool {
		if len(r.Entries) == limit || size > readdirBytes {
			r.EOF = false
			return false
		}
		var l Listed
		if failed = key.Decode(v, &l); failed != nil {
			failed = ashlar.E(o.Name, ashlar.Corrupt, key.String(k), failed)
			return false
		}
		r.Entries = append(r.Entries, wire.DirEntry{
			Name: l.Name, Inode: l.Inode, Type: l.Type, Cookie: key.Tail64(k, 1),
		})
		size += 300 + len(l.Name)
		return true
	})
	return failed
}

// listAttrs fills in attributes and layouts. It ends the page early if the layouts are large.
func (o *Op) listAttrs(r *wire.ReaddirReply) error {
	const segmentBytes = 12 + 4*ashlar.StripeWidthMax
	segments := 0
	for n := range r.Entries {
		if segments*segmentBytes > readdirBytes/2 {
			r.Entries, r.EOF = r.Entries[:n], false
			break
		}
		e := &r.Entries[n]
		i, err := o.Child(e.Inode)
		if err != nil {
			return err
		}
		e.Attr, e.Object, e.Unsettled = i.Attr, i.Object, i.LayerChanging
		segments += len(i.Object.Layout.Segments)
	}
	return nil
}
