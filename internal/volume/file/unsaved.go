package file

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// unsaved is what was written to a file here and is not committed. inode.mu guards it.
type unsaved struct {
	changed  bool
	end      uint64             // of the furthest write
	there    uint64             // end of the furthest in the object
	flushed  uint64             // end at the start of the last finished flush: no earlier write is missing below it
	mtime    int64              // of the last
	seq      uint64             // counts writes
	set      wire.DeferredTimes // times set here
	aging    bool               // the flush timer is set
	reserved uint64             // of the reservation: it was closed, and is not written

	// torn says that something from tornAt on could not be written: the size that is
	// committed does not go beyond, until somebody who was told writes on.
	torn   bool
	tornAt uint64

	provisional provisional
}

// wrote notes a write that ends at end.
func (u *unsaved) wrote(end uint64, now int64) {
	u.seq++
	if !u.changed {
		u.changed = true
		u.resetEnd()
	}
	u.end = max(u.end, end)
	u.mtime = now
	u.set.Valid &^= wire.SetMtime
}

// resetEnd forgets how far writes reached.
func (u *unsaved) resetEnd() { u.end, u.there, u.flushed = 0, 0, 0 }

// forget notes that it is committed, or lost.
func (u *unsaved) forget() { u.changed, u.end, u.set.Valid = false, 0, 0 }

// tear notes that what was written at off, beyond the end that the leader knows, is missing:
// the file ends there, as it does on ext4 when there is no space.
func (u *unsaved) tear(off uint64) {
	if !u.torn || off < u.tornAt {
		u.torn, u.tornAt = true, off
	}
}

// setTimes takes in times of a file that the leader knows as was.
func (u *unsaved) setTimes(m *wire.SetAttr, was *ashlar.Attr, now int64) {
	if !u.changed {
		u.changed, u.mtime = true, was.Mtime
		u.resetEnd()
	}
	u.seq++
	s := &u.set
	s.Ctime = max(now, was.Ctime, s.Ctime)
	for _, t := range []struct {
		to              *int64
		given           int64
		field, fieldNow uint32
	}{{&s.Atime, m.Atime, wire.SetAtime, wire.SetAtimeNow}, {&s.Mtime, m.Mtime, wire.SetMtime, wire.SetMtimeNow}} {
		switch {
		case m.Valid&t.field != 0:
			s.Valid, *t.to = s.Valid|t.field, t.given
		case m.Valid&t.fieldNow != 0:
			s.Valid, *t.to = s.Valid|t.field, s.Ctime
		}
	}
}

// show puts it into attributes that the leader told.
func (u *unsaved) show(a *ashlar.Attr) {
	if !u.changed {
		return
	}
	if u.end > a.Size {
		a.Blocks += (u.end - a.Size + 511) / 512
		a.Size = u.end
	}
	a.Mtime, a.Ctime = u.mtime, max(a.Ctime, u.mtime)
	s := &u.set
	if s.Valid == 0 {
		return
	}
	if s.Valid&wire.SetAtime != 0 {
		a.Atime = s.Atime
	}
	if s.Valid&wire.SetMtime != 0 {
		a.Mtime = s.Mtime
	}
	a.Ctime = max(a.Ctime, s.Ctime)
}
