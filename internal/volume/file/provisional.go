package file

import "github.com/ashlarfs/ashlar/internal/wire"

// NFS clients keep cached data for as long as the file's ctime stays the same. Other clients see a
// ctime only after the lease is returned, so one announcement per lease is enough for them. But a
// gateway shows the ctime to its own NFS clients while it keeps the lease. If the leader had
// that ctime, and the gateway died between an overwrite and its commit, they would never notice.
//
// So a gateway overwrites data only while the leader has a provisional ctime, which no NFS client has
// seen. It is one nanosecond before the time of the last write. Announcements are provisional. So
// are the commits of a sync after an overwrite, which spares the next overwrite an announcement.
// The exact time is committed after FlushAge, at close, and before the lease is returned.

// provisional is the state of a file's provisional ctime. inode.mu guards it.
type provisional struct {
	ctime     int64  // the last that the leader accepted; 0 after an exact commit
	seq       uint64 // unsaved.seq that the last provisional commit covered completely
	size      uint64 // the largest that was sent to the leader
	overwrote bool   // since the last exact commit
	inPlace   int    // zeroing and copying in progress
}

// ShowTimesRemotely says that attributes from this FS validate caches that outlive this process.
// It must be called before anything is written.
func (fs *FS) ShowTimesRemotely() { fs.showsTimes.Store(true) }

// timeAllowsChange tells whether the object may be changed at an offset with the ctime that the
// leader has.
func (i *inode) timeAllowsChange(off uint64) bool {
	if !i.fs.showsTimes.Load() {
		return true
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	p := &i.unsaved.provisional
	if off >= max(i.known.attr.Size, p.size) { // nobody can read it before the commit
		return true
	}
	p.overwrote = true
	return p.ctime == i.known.attr.Ctime
}

// announceProvisionally makes an announcement provisional if it has to be. mu must be held, also when
// accepted is called.
func (i *inode) announceProvisionally(m *wire.Commit) (accepted func()) {
	if !i.fs.showsTimes.Load() {
		return func() {}
	}
	if !i.unsaved.changed || i.unsaved.mtime-1 <= i.known.attr.Ctime {
		i.unsaved.wrote(0, i.stamp())
		i.age()
	}
	m.Mtime = i.unsaved.mtime - 1
	return func() { i.unsaved.provisional.ctime = m.Mtime }
}

// commitProvisionally makes a commit provisional if it has to be, and tells whether it did. all says
// that the commit covers every write. mu must be held.
func (i *inode) commitProvisionally(m *wire.Commit, all, ofSync bool) bool {
	p := &i.unsaved.provisional
	p.size = max(p.size, m.Size)
	if !i.fs.showsTimes.Load() || all && p.inPlace == 0 && !(ofSync && p.overwrote) {
		p.ctime, p.overwrote = 0, false
		return false
	}
	m.Mtime--
	return true
}

// committedProvisionally notes that the leader has accepted a provisional commit that was made
// after seq writes. The exact one is still due. mu must be held.
func (i *inode) committedProvisionally(m *wire.Commit, all bool, seq uint64) {
	p := &i.unsaved.provisional
	p.ctime = m.Mtime
	if all {
		p.seq = seq
	}
	i.age()
}

// changingInPlace brackets a change of the object that no writeback makes. The data differs from
// moment to moment, so the time that was shown meanwhile is never committed.
func (i *inode) changingInPlace() (done func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.unsaved.provisional.inPlace++
	return func() {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.unsaved.provisional.inPlace--
		i.advanceShownTime()
	}
}

// advanceShownTime has a file with uncommitted writes show a later time. mu must be held.
func (i *inode) advanceShownTime() {
	if i.fs.showsTimes.Load() && i.unsaved.changed {
		i.unsaved.wrote(0, i.stamp())
		i.age()
	}
}
