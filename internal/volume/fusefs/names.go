package fusefs

import (
	"errors"
	"math"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// fill converts attributes.
func (f *filesystem) fill(out *fuse.Attr, a *ashlar.Attr) {
	*out = fuse.Attr{
		Ino: f.numbering.Show(a.Inode), Size: a.Size, Blocks: a.Blocks,
		Mode: uint32(a.Type)<<12 | uint32(a.Mode), Nlink: a.Nlink,
		Owner: fuse.Owner{Uid: a.UID, Gid: a.GID}, Rdev: a.Rdev, Blksize: blockSize,
	}
	out.Atime, out.Atimensec = split(a.Atime)
	out.Mtime, out.Mtimensec = split(a.Mtime)
	out.Ctime, out.Ctimensec = split(a.Ctime)
}

func split(ns int64) (uint64, uint32) {
	t := time.Unix(0, ns)
	return uint64(t.Unix()), uint32(t.Nanosecond())
}

// entry answers a request that yields a node: what a name in a directory leads
// to.
func (f *filesystem) entry(by *fuse.InHeader, op string, dir ashlar.Inode, name string, out *fuse.EntryOut, a ashlar.Attr, err error) fuse.Status {
	if err != nil {
		return f.unnamed(by, op, err)
	}
	checked := a.Type == ashlar.TypeSymlink && f.o.DenyLinks != ""
	if checked && op == "lookup" && f.deniesLink(name) {
		return fuse.EACCES
	}
	f.fs.Shown(&a)
	out.NodeId, out.Generation = f.node(a.Inode), uint64(a.Gen)
	f.fill(&out.Attr, &a)
	v := f.fs.View()
	out.SetAttrTimeout(f.keepNewAttr(v, &a))
	if size, ok := f.sizeBeforeWrite(by, &a); ok {
		out.Size = size
		out.SetAttrTimeout(0)
	}
	var d time.Duration
	if !checked { // otherwise every path walk has to look the link up again
		d = f.keepName(v, dir, name, &a)
	}
	if d == 0 {
		f.former.note(a.Inode, place{dir, name})
	}
	out.SetEntryTimeout(d)
	return fuse.OK
}

func (f *filesystem) Lookup(_ <-chan struct{}, h *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	ctx, cancel := f.context()
	defer cancel()
	if dir, ok := f.moving.leads(h.Pid, place{f.inode(h.NodeId), name}); ok {
		a, err := f.fs.GetAttr(ctx, f.cred(h), dir)
		status := f.entry(h, "lookup", f.inode(h.NodeId), name, out, a, err)
		out.SetEntryTimeout(0)
		out.SetAttrTimeout(0)
		return status
	}
	var a ashlar.Attr
	var err error
	switch w := f.again.walkOf(h.Pid); {
	case name == ".": // a file handle being opened, of a file too
		a, err = f.fs.GetAttr(ctx, f.cred(h), f.inode(h.NodeId))
	case w != nil:
		a, err = f.lookupAgain(ctx, w, f.cred(h), f.inode(h.NodeId), name)
	default:
		a, err = f.fs.Lookup(ctx, f.cred(h), f.inode(h.NodeId), name)
	}
	if d := f.keepAbsent(f.inode(h.NodeId), name, err); d > 0 {
		*out = fuse.EntryOut{} // without a node
		out.SetEntryTimeout(d)
		return fuse.OK
	}
	status := f.entry(h, "lookup", f.inode(h.NodeId), name, out, a, err)
	if err == nil && name != "." && f.needsShadow(ctx, h.Pid, place{f.inode(h.NodeId), name}, &a) {
		out.NodeId |= shadowBit
		out.SetEntryTimeout(0)
		out.SetAttrTimeout(0)
	}
	return status
}

func (f *filesystem) Forget(node, _ uint64) {
	if !isShadow(node) {
		f.recentReplies.forgotten(f.inode(node))
	}
}

func (f *filesystem) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	a, err := f.getAttr(&in.InHeader)
	status := f.attr(&in.InHeader, "stat", out, a, err)
	if size, ok := f.sizeBeforeWrite(&in.InHeader, &a); ok && err == nil {
		out.Size = size
		out.SetTimeout(0)
	}
	return status
}

func (f *filesystem) attr(by *fuse.InHeader, op string, out *fuse.AttrOut, a ashlar.Attr, err error) fuse.Status {
	if err != nil {
		return f.refused(by, op, err)
	}
	f.fs.Shown(&a)
	f.fill(&out.Attr, &a)
	if !isShadow(by.NodeId) {
		out.SetTimeout(f.keepShownAttr(f.fs.View(), &a))
	}
	return fuse.OK
}

func (f *filesystem) SetAttr(_ <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	m := &wire.SetAttr{Inode: f.inode(in.NodeId)}
	for _, b := range []struct{ fuse, wire uint32 }{
		{fuse.FATTR_MODE, wire.SetMode}, {fuse.FATTR_UID, wire.SetUID}, {fuse.FATTR_GID, wire.SetGID},
		{fuse.FATTR_SIZE, wire.SetSize}, {fuse.FATTR_CTIME, wire.SetCtime},
		{fuse.FATTR_ATIME, wire.SetAtime}, {fuse.FATTR_MTIME, wire.SetMtime},
	} {
		if in.Valid&b.fuse != 0 {
			m.Valid |= b.wire
		}
	}
	if in.Valid&fuse.FATTR_ATIME_NOW != 0 {
		m.Valid = m.Valid&^wire.SetAtime | wire.SetAtimeNow
	}
	if in.Valid&fuse.FATTR_MTIME_NOW != 0 {
		m.Valid = m.Valid&^wire.SetMtime | wire.SetMtimeNow
	}
	m.Mode, m.UID, m.GID, m.Size = uint16(in.Mode&ashlar.ModeMask), in.Uid, in.Gid, in.Size
	m.Atime, m.Mtime, m.Ctime = join(in.Atime, in.Atimensec), join(in.Mtime, in.Mtimensec), join(in.Ctime, in.Ctimensec)
	// Nothing at all is a chown to nobody else, which takes setuid away too.
	if in.Valid&fuse.FATTR_KILL_SUIDGID != 0 || m.Valid == 0 {
		m.Valid |= wire.SetKill
	}
	if m.Valid&wire.SetSize != 0 && m.Size > ashlar.FileSizeMax {
		return fuse.Status(syscall.EFBIG)
	}
	if m.Valid&(wire.SetAtime|wire.SetAtimeNow) != 0 {
		f.fs.Unread(m.Inode)
	}
	ctx, cancel := f.context()
	defer cancel()
	if in.Valid&fuse.FATTR_FH != 0 && m.Valid&wire.SetSize != 0 { // ftruncate(2)
		if h, ok := f.files.get(in.Fh); ok {
			if err := h.CheckLocks(ctx); err != nil {
				return f.status("truncate", err)
			}
		}
	}
	if m.Valid&wire.SetSize != 0 {
		defer f.inodes.truncate(m.Inode)()
	}
	a, err := f.fs.SetAttr(ctx, f.credFor(&in.InHeader, m.Valid&(wire.SetSize|wire.SetUID|wire.SetGID|wire.SetKill) != 0), m)
	a, err = f.gone.change(m, a, f.altered(ctx, &in.InHeader, err))
	status := f.attr(&in.InHeader, "setattr", out, a, err)
	out.SetTimeout(0) // the kernel takes it in even if it was told to drop it meanwhile
	return status
}

// join makes a time of nanoseconds: one beyond what they can say (the years
// 1677 to 2262) is the nearest that they can.
func join(s uint64, ns uint32) int64 {
	const last = math.MaxInt64 / int64(time.Second)
	switch sec := int64(s); {
	case sec >= last:
		return last * 1e9
	case sec <= -last:
		return -last * 1e9
	default:
		return sec*1e9 + int64(ns)
	}
}

// make serves the requests that make a node.
func (f *filesystem) make(op string, h *fuse.InHeader, m *wire.Make, out *fuse.EntryOut) fuse.Status {
	m.Parent, m.Exclusive = f.inode(h.NodeId), true
	ctx, cancel := f.context()
	defer cancel()
	defer f.shown.change(m.Parent)()
	a, err := f.fs.Make(ctx, f.cred(h), m)
	return f.entry(h, op, m.Parent, m.Name, out, a, f.named(ctx, h, err))
}

func (f *filesystem) Mknod(_ <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	t := ashlar.FileType(in.Mode & syscall.S_IFMT >> 12)
	if t == 0 {
		t = ashlar.TypeFile
	}
	return f.make("mknod", &in.InHeader, &wire.Make{
		Name: name, Type: t, Mode: uint16(in.Mode & ashlar.ModeMask), Umask: uint16(in.Umask), Rdev: in.Rdev,
	}, out)
}

func (f *filesystem) Mkdir(_ <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	return f.make("mkdir", &in.InHeader, &wire.Make{
		Name: name, Type: ashlar.TypeDir, Mode: uint16(in.Mode & ashlar.ModeMask), Umask: uint16(in.Umask),
	}, out)
}

func (f *filesystem) Symlink(_ <-chan struct{}, h *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	return f.make("symlink", h, &wire.Make{Name: name, Type: ashlar.TypeSymlink, Mode: 0o777, Target: target}, out)
}

func (f *filesystem) Readlink(_ <-chan struct{}, h *fuse.InHeader) ([]byte, fuse.Status) {
	ctx, cancel := f.context()
	defer cancel()
	target, err := f.fs.Readlink(ctx, f.cred(h), f.inode(h.NodeId))
	if a, ok := f.fs.Known(f.inode(h.NodeId)); ok && err == nil {
		f.accessed(a, 0)
	}
	if old, ok := f.again.link(f.inode(h.NodeId)); ok && errors.Is(err, ashlar.Stale) {
		target, err = old, nil
	}
	return []byte(target), f.refused(h, "readlink", err)
}

func (f *filesystem) Link(_ <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	ctx, cancel := f.context()
	defer cancel()
	dir := f.inode(in.NodeId)
	defer f.shown.change(dir)()
	a, err := f.fs.Link(ctx, f.cred(&in.InHeader), f.inode(in.Oldnodeid), dir, name)
	status := f.entry(&in.InHeader, "link", dir, name, out, a, f.named(ctx, &in.InHeader, err))
	out.SetAttrTimeout(0) // as with SetAttr
	return status
}

func (f *filesystem) remove(op string, h *fuse.InHeader, name string, dir bool) fuse.Status {
	ctx, cancel := f.context()
	defer cancel()
	defer f.shown.change(f.inode(h.NodeId))()
	defer f.gone.beginRemoval()()
	a, err := f.removeName(ctx, h, name, dir)
	f.gone.add(&a)
	return f.unnamed(h, op, f.named(ctx, h, err))
}

func (f *filesystem) Unlink(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	return f.remove("unlink", h, name, false)
}

func (f *filesystem) Rmdir(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	return f.remove("rmdir", h, name, true)
}

func (f *filesystem) Rename(_ <-chan struct{}, in *fuse.RenameIn, old, name string) fuse.Status {
	ctx, cancel := f.context()
	defer cancel()
	from, to := f.inode(in.NodeId), f.inode(in.Newdir)
	defer f.shown.change(from)()
	defer f.shown.change(to)()
	defer f.gone.beginRemoval()()
	m := wire.Rename{OldParent: from, OldName: old, NewParent: to, NewName: name, Flags: in.Flags}
	a, replaced, err := f.fs.Rename(ctx, f.cred(&in.InHeader), &m)
	exchange := in.Flags&wire.RenameExchange != 0
	if f.o.QuotaMove && !exchange && errors.Is(err, ashlar.CrossVolume) {
		across := m
		across.Flags |= wire.RenameAcrossQuotas
		a, replaced, err = f.fs.Rename(ctx, f.cred(&in.InHeader), &across)
	}
	f.gone.add(&replaced)
	if err == nil {
		f.moved(&a, place{from, old}, place{to, name}, exchange)
	}
	return f.unnamed(&in.InHeader, "rename", f.named(ctx, &in.InHeader, err))
}

// Access implements fuse.RawFileSystem: the kernel has checked.
func (f *filesystem) Access(<-chan struct{}, *fuse.AccessIn) fuse.Status { return fuse.ENOSYS }

// StatFs implements fuse.RawFileSystem. Under a quota it tells of that, as ext4 and
// XFS do in a directory with a project quota.
func (f *filesystem) StatFs(_ <-chan struct{}, h *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	s, err := f.freeSpace(f.cred(h), f.inode(h.NodeId))
	if err != nil {
		return f.refused(h, "statfs", err)
	}
	const unit = ashlar.BlockSize
	total, free := s.Total, s.Free
	if s.Limit > 0 {
		total, free = s.Limit, s.Limit-min(s.Used, s.Limit)
	}
	inodes := min(s.InodesLeft, s.Free/unit)
	*out = fuse.StatfsOut{
		Blocks: total / unit, Bfree: free / unit, Bavail: min(s.Free, s.Left) / unit,
		Bsize: unit, Frsize: unit, NameLen: ashlar.NameMax,
		Files: s.Inodes + inodes, Ffree: inodes,
	}
	return fuse.OK
}
