package file

import (
	"github.com/ashlarfs/ashlar/internal/volume/file/spool"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A close may leave a file's data to be written behind only after the spool has a copy. The copy
// stays until a commit covers it. If the file fails before that, the copy is left to a spool.Recovery.

// UseSpool makes the FS keep its buffered metadata changes and closed files in s, and buffer none
// that s refuses. It must be called before anything is changed.
func (fs *FS) UseSpool(s *spool.Spool) {
	fs.spool = s
	fs.SpoolChanges(s)
}

// spooled is the copy of a file in the spool. inode.mu guards it.
type spooled struct {
	entry *spool.Entry // nil for none
	size  uint64
	seq   uint64 // unsaved.seq at the last change of the copy
	whole bool   // the copy lacks no write up to seq
}

// isSpooled reports whether a close has nothing to add to the spool. mu must be held.
func (i *inode) isSpooled() bool {
	c := &i.spooled
	return i.fs.spool == nil || !i.buffered() || c.entry != nil && c.whole && c.seq == i.unsaved.seq
}

// maySpool reports whether the file's whole content is in the extents, or in one unfinished writeback. No
// commit can then have a size without covering a copy that is made now. mu must be held.
func (i *inode) maySpool() bool {
	q := &i.writebacks
	inMemory := i.stored.plain == 0 && (q.made == 0 || q.made == 1 && q.left == 1 && i.dirty.bytes == 0)
	return inMemory && i.known.attr.Size == 0 && !i.dirty.cutting && i.unsaved.end <= WriteBehindSize
}

// spoolAtClose copies the file into the spool, and reports whether the spool has all its writes.
func (i *inode) spoolAtClose() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.isSpooled() {
		return true
	}
	if !i.maySpool() || i.recovery.suspended != nil {
		return false
	}
	a := &i.known.attr
	f := spool.File{
		Inode: i.id, Name: i.known.name, UID: a.UID, GID: a.GID,
		Base: spool.ContentOf(a), Sent: i.recovery.sent, Mtime: i.unsaved.mtime, Times: i.unsaved.set,
	}
	e := i.fs.spool.AddFile(&f, i.wholeContent(), i.spooled.entry)
	if e != nil {
		i.spooled = spooled{entry: e, size: i.unsaved.end, seq: i.unsaved.seq, whole: true}
	}
	return e != nil
}

// wholeContent returns the data of a file that maySpool accepts. mu must be held while it is used.
func (i *inode) wholeContent() []byte {
	var parts []*extent
	i.dirty.each(0, i.unsaved.end, func(e *extent) { parts = append(parts, e) })
	for _, r := range i.writebacks.m[0] {
		parts = append(parts, &extent{off: r.off, data: r.data})
	}
	if len(parts) == 1 && uint64(len(parts[0].data)) == i.unsaved.end {
		return parts[0].data
	}
	all := make([]byte, i.unsaved.end)
	for _, e := range parts {
		overlay(all, 0, e.data, e.off)
	}
	return all
}

// spoolTimes adds the times that were just set to the copy. mu must be held.
func (i *inode) spoolTimes() {
	if c := &i.spooled; c.entry != nil {
		c.entry.Update(func(f *spool.File) { f.Times = i.unsaved.set })
		c.whole, c.seq = c.whole && c.seq+1 == i.unsaved.seq, i.unsaved.seq
	}
}

// spoolSent lets a recovery tell the commit that is being sent from another client's change. mu must be held.
func (i *inode) spoolSent() {
	if e := i.spooled.entry; e != nil {
		e.Update(func(f *spool.File) { f.Base, f.Sent = spool.ContentOf(&i.known.attr), i.recovery.sent })
	}
}

// spoolDeleted notes that nobody needs the copy unless the file keeps its name after all. mu must be held.
func (i *inode) spoolDeleted() {
	if e := i.spooled.entry; e != nil && i.known.attr.Nlink == 0 && i.recovery.suspended == nil {
		e.Update(func(f *spool.File) { f.Deleted = true })
	}
}

// spoolCommitted drops the copy if a commit that was made after seq writes covers it. mu must be held.
func (i *inode) spoolCommitted(m *wire.Commit, seq uint64) {
	if m.Size >= i.spooled.size && seq >= i.spooled.seq {
		i.unspool()
	}
}

// unspool drops the copy. mu must be held.
func (i *inode) unspool() {
	if e := i.spooled.entry; e != nil {
		e.Release()
	}
	i.spooled = spooled{}
}

// abandonSpooled leaves the copy to a recovery. mu must be held.
func (i *inode) abandonSpooled() {
	if e := i.spooled.entry; e != nil {
		e.Abandon()
	}
	i.spooled = spooled{}
}
