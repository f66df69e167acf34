package namespace

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// freshObject is the data of a new file: a layer and one group for the first
// chunk, also if that is full: disks have space for what was closed before it is
// written. If no group can be had now, the layout is empty and Grow asks again.
func (o *Op) freshObject(layer ashlar.LayerID, to destination) wire.Object {
	obj := wire.Object{Layer: layer, Gen: 1, Layout: ashlar.Layout{ChunkSize: to.policy.ChunkSize}}
	_ = o.firstSegment(&obj.Layout, layer, to)
	return obj
}

func (o *Op) firstSegment(l *ashlar.Layout, layer ashlar.LayerID, to destination) error {
	seed := uint64(layer)
	if o.Env.Together { // of two numbers for each file one is its layer's
		seed = seed/(2*TogetherMax) + uint64(o.Session)<<32
	}
	groups, err := o.Env.Placer.Choose(to.pool, 1, seed)
	if len(groups) == 0 && to.group != 0 {
		groups = []ashlar.PGID{to.group}
	}
	if len(groups) == 0 {
		return cmp.Or(err, o.Fail(ashlar.NoSpace, ""))
	}
	l.Segments = []ashlar.Segment{{First: 0, StripeUnit: l.ChunkSize, Groups: groups[:1]}}
	l.Limit = 1
	return nil
}

// open evaluates wire.Open: the leader registers the file as open when this
// succeeds; here permission is checked, and the file emptied if asked.
func (o *Op) open(m *wire.Open) (wire.Message, error) {
	o.Name = "open"
	i, err := o.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	switch {
	case i.Attr.Type == ashlar.TypeSymlink:
		return nil, o.Fail(ashlar.TooManySymlinks, "")
	case i.Attr.Type == ashlar.TypeDir && (m.Write || m.Truncate):
		return nil, o.Fail(ashlar.IsDir, "")
	}
	mask := uint16(MayRead)
	if m.Write {
		mask = MayWrite
	}
	if m.Truncate {
		mask |= MayWrite
	}
	if err := o.CheckAccess(i, mask); err != nil {
		return nil, err
	}
	if mask&MayWrite != 0 {
		if err := o.checkContent(i); err != nil {
			return nil, err
		}
	}
	if !m.Truncate || i.Attr.Type != ashlar.TypeFile {
		if m.Write {
			return o.named(i), nil
		}
		return o.entry(i), nil
	}
	if err := o.Resize(i, 0); err != nil {
		return nil, err
	}
	o.Put(i)
	o.Log("truncate").Inode(m.Inode).Text("at open")
	return o.named(i), nil
}

// writable reads a file whose data is about to change in place. If a snapshot or an S3 version needs
// the present data, it fails with a NeedLayerChange.
func (o *Op) writable(ino ashlar.Inode) (*Inode, error) {
	i, err := o.changeableFile(ino)
	if err != nil {
		return nil, err
	}
	return i, o.Snapshots().unshare(i)
}

// changeableFile reads a file whose content is about to change, which waits for a layer change.
func (o *Op) changeableFile(ino ashlar.Inode) (*Inode, error) {
	i, err := o.File(ino)
	if err != nil {
		return nil, err
	}
	if i.LayerChanging {
		return nil, o.Reject(ashlar.NotReady, "a truncation or snapshot of the file is in progress")
	}
	if err := o.checkContent(i); err != nil {
		return nil, err
	}
	return i, o.hooks().CheckVersionKept(o, i)
}

// contentChanged removes the state that applied only to the previous content of a file. The caller writes the inode.
func (o *Op) contentChanged(i *Inode) {
	o.dropPrivileges(i)
	o.hooks().EndVersion(o, i)
}

// reserve evaluates wire.Reserve.
func (o *Op) reserve(m *wire.Reserve) (wire.Message, error) {
	o.Name = "reserve"
	i, err := o.writable(m.Inode)
	if err != nil {
		return nil, err
	}
	off := max(i.Attr.Size, m.Size)
	if off > ashlar.FileSizeMax-uint64(m.Len) {
		return nil, o.Fail(ashlar.TooBig, "")
	}
	if err := o.SetSize(i, off+uint64(m.Len)); err != nil {
		return nil, err
	}
	o.contentChanged(i)
	o.Touch(i)
	o.Put(i)
	o.Log("reserve").Inode(m.Inode).Text("at").Number(off).Text("length").Number(uint64(m.Len))
	return &wire.ReserveReply{Off: off, Entry: *o.entry(i)}, nil
}

// commit evaluates wire.Commit.
func (o *Op) commit(m *wire.Commit) (wire.Message, error) {
	o.Name = "commit"
	i, err := o.committable(m)
	if err != nil {
		return nil, err
	}
	o.written(i, m)
	o.Log("commit").Inode(m.Inode).Text("size").Number(i.Attr.Size)
	return o.entry(i), nil
}

// committable returns the file of a commit if that can be made, with its size
// afterwards.
func (o *Op) committable(m *wire.Commit) (*Inode, error) {
	i, err := o.writable(m.Inode)
	switch {
	case err != nil:
		return nil, err
	case m.Layer != i.Object.Layer || m.Gen != i.Object.Gen:
		return nil, o.Fail(ashlar.WrongGeneration, "")
	case m.Set.Valid&^(wire.SetDeferredTimes|wire.CommitClosed) != 0:
		return nil, o.Reject(ashlar.Invalid, "the request to record a file's new size and times also sets other attributes (a bug or version mismatch in the sender)")
	}
	if err := o.maySetAttr(bufferedTimes(&m.Set), i); err != nil {
		return nil, err
	}
	if err := o.CheckSize(i, m.Size); err != nil {
		return nil, err
	}
	o.noteOutgrown(i, m.Size)
	o.IgnoreQuotas = m.Set.Valid&wire.CommitClosed != 0
	defer func() { o.IgnoreQuotas = false }()
	return i, o.SetSize(i, max(i.Attr.Size, m.Size))
}

// bufferedTimes is times set under a lease as the operation that it stands for.
func bufferedTimes(b *wire.DeferredTimes) *wire.SetAttr {
	return &wire.SetAttr{Valid: b.Valid & wire.SetDeferredTimes, Atime: b.Atime, Mtime: b.Mtime}
}

// written notes data that was written.
func (o *Op) written(i *Inode, m *wire.Commit) {
	o.contentChanged(i)
	changed := o.plausible(i.Attr.Ctime)
	o.Touch(i)
	if m.Mtime != 0 { // the data was written then, and something else changed perhaps since
		i.Attr.Mtime = o.plausible(m.Mtime)
		i.Attr.Ctime = max(i.Attr.Mtime, changed)
	}
	if set := bufferedTimes(&m.Set); set.Valid != 0 {
		now := o.plausible(m.Set.Ctime)
		i.Attr.Ctime = max(i.Attr.Ctime, now)
		for _, t := range []*int64{&set.Atime, &set.Mtime} {
			if *t == m.Set.Ctime { // the program asked for the current time
				*t = now
			}
		}
		o.setTimes(set, i)
	}
	o.Put(i)
}

// commits evaluates wire.Commits.
func (o *Op) commits(m *wire.Commits) (wire.Message, error) {
	o.Name = "commit"
	files := make([]*Inode, len(m.List))
	seen := map[ashlar.Inode]bool{}
	for k := range m.List {
		i, err := o.committable(&m.List[k])
		switch {
		case err != nil:
			return nil, err
		case seen[i.Attr.Inode] || k > 0 && i.Volume != files[0].Volume:
			return nil, o.Reject(ashlar.Invalid, "the request contains a file twice, or files from several volumes (a bug or version mismatch in the sender)")
		}
		seen[i.Attr.Inode] = true
		files[k] = i
	}
	r := &wire.CommitsReply{}
	for k, i := range files {
		o.written(i, &m.List[k])
		r.Attrs = append(r.Attrs, i.Attr)
	}
	o.Log("commit of").Number(uint64(len(files))).Text("files")
	return r, nil
}

// grow evaluates wire.Grow. A file starts with one group for its first chunk. Its later
// segments are as wide as the volume's policy says (segments.go).
func (o *Op) grow(m *wire.Grow) (wire.Message, error) {
	o.Name = "grow"
	i, err := o.writable(m.Inode)
	if err != nil {
		return nil, err
	}
	l := &i.Object.Layout
	if m.Layer != i.Object.Layer {
		return nil, o.Fail(ashlar.WrongGeneration, "")
	}
	if err := o.CheckSize(i, uint64(m.Chunk)*uint64(l.ChunkSize)+1); err != nil {
		return nil, err
	}
	if covers(l, m.Chunk) {
		return o.named(i), nil
	}
	if err := o.extend(i, m.Chunk); err != nil {
		return nil, err
	}
	o.Put(i)
	o.Log("grow").Inode(m.Inode).Text("segments").Number(uint64(len(l.Segments)))
	return o.named(i), nil
}

// extend makes the layout of a file cover a chunk. Beyond the first chunk, it also covers the file's
// size. The caller writes the inode.
func (o *Op) extend(i *Inode, chunk uint32) error {
	l := &i.Object.Layout
	if covers(l, chunk) {
		return nil
	}
	to, err := o.pools().destinationOf(i)
	if err != nil {
		return err
	}
	size := max(i.Attr.Size, uint64(chunk)*uint64(l.ChunkSize)+1)
	if len(l.Segments) > 1 && o.Env.Spreader != nil {
		return o.cover(i, to, size)
	}
	if err := o.widen(i, to, chunk); err != nil || l.Limit != 0 || o.Env.Spreader == nil {
		return err
	}
	if to.image {
		o.spread(i, to, 0, size)
		return nil
	}
	l.Limit = o.Env.Spreader.SegmentEnd(to.pool, l, size)
	return o.cover(i, to, size)
}

// widen makes a new layout cover a chunk. For any chunk but the first, it adds a segment without a limit.
func (o *Op) widen(i *Inode, to destination, chunk uint32) error {
	l := &i.Object.Layout
	if len(l.Segments) == 0 {
		if err := o.firstSegment(l, i.Object.Layer, to); err != nil {
			return err
		}
	}
	if covers(l, chunk) {
		return nil
	}
	groups, err := o.choose(to, int(to.policy.StripeWidth), uint64(i.Object.Layer)+1)
	if err != nil {
		return err
	}
	unit := min(to.policy.StripeUnit, l.ChunkSize)
	l.Segments = append(l.Segments, ashlar.Segment{First: l.Limit, StripeUnit: unit, Groups: groups})
	l.Limit = 0
	return nil
}

func covers(l *ashlar.Layout, chunk uint32) bool {
	return len(l.Segments) > 0 && (l.Limit == 0 || chunk < l.Limit)
}

func (o *Op) choose(to destination, n int, seed uint64) ([]ashlar.PGID, error) {
	groups, err := o.Env.Placer.Choose(to.pool, n, seed)
	if err != nil {
		return nil, err
	}
	if len(groups) == 0 {
		return nil, o.Fail(ashlar.NoSpace, "")
	}
	return groups[:min(n, len(groups))], nil
}

// UsesLostGroup reports whether the layout of a file names a placement group that was given up.
// Truncating such a file gives it a new layout, even if it is empty already.
func (o *Op) UsesLostGroup(i *Inode) bool {
	return o.cache == nil && slices.ContainsFunc(i.Object.Layout.AllGroups(), func(g ashlar.PGID) bool {
		_, lost := o.Tx.Get(key.LostGroup(g))
		return lost
	})
}

// HasData reports whether chunkservers may store a part of a file's content.
func HasData(i *Inode) bool {
	return i.Attr.Type == ashlar.TypeFile && i.Attr.Size > 0 && len(i.Object.Layout.Segments) > 0
}
