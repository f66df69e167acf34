package lease

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Selection chooses the leases of a volume that are higher than Keep.
type Selection struct {
	Volume ashlar.VolumeID
	Keep   wire.LeaseMode
	// Slot, unless 0, chooses only the leases in the snapshot that has this slot.
	Slot ashlar.Partition
}

// Select returns the inodes with such leases, in ascending order. complete is false while a session has not
// reported its leases. The table does not know volumes: it calls volumeOf once for each inode, without its
// lock held, and remembers the result unless that is 0.
func (t *Table) Select(s Selection, volumeOf func(ashlar.Inode) ashlar.VolumeID) (inos []ashlar.Inode, complete bool) {
	var unknown []ashlar.Inode
	t.mu.Lock()
	complete = len(t.awaited) == 0
	candidates := t.inodes
	if s.Keep == wire.LeaseShared {
		candidates = t.exclusive
	}
	for ino, i := range candidates {
		switch {
		case s.Slot != 0 && ashlar.PartitionOf(ino) != s.Slot:
		case !i.heldAbove(s.Keep):
		case i.volume == s.Volume:
			inos = append(inos, ino)
		case i.volume == 0:
			unknown = append(unknown, ino)
		}
	}
	t.mu.Unlock()
	slices.Sort(unknown)
	for _, ino := range unknown {
		volume := volumeOf(ino)
		if volume == s.Volume {
			inos = append(inos, ino)
		}
		t.mu.Lock()
		if i := t.inodes[ino]; i != nil {
			i.volume = volume
		}
		t.mu.Unlock()
	}
	slices.Sort(inos)
	return inos, complete
}

// Sweep is a recall of many leases. Unlike a Wait, it does not keep anybody from getting them again.
type Sweep struct {
	t       *Table
	pending []numbered
}

// numbered names a recall.
type numbered struct {
	session ashlar.SessionID
	number  uint64
}

// Sweep recalls the leases of all sessions on some inodes.
func (t *Table) Sweep(inos []ashlar.Inode, keep wire.LeaseMode) *Sweep {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := &Sweep{t: t}
	for _, ino := range inos {
		i := t.inodes[ino]
		if i == nil {
			continue
		}
		t.recall(&Wait{keep: keep}, ino, i)
		for _, h := range i.held {
			if h.mode > keep {
				s.pending = append(s.pending, numbered{h.session, h.recall})
			}
		}
	}
	return s
}

// Done reports whether every recall has been answered or replaced, and every session has reported its
// leases. Otherwise it returns a channel that is closed when that may have changed.
func (s *Sweep) Done() (bool, <-chan struct{}) {
	t := s.t
	t.mu.Lock()
	defer t.mu.Unlock()
	for ; len(s.pending) > 0; s.pending = s.pending[1:] {
		if h := t.sessions[s.pending[0].session]; h != nil && h.recalls[s.pending[0].number] != 0 {
			return false, t.changed
		}
	}
	return len(t.awaited) == 0, t.changed
}

// InSnapshots returns the numbers of a live inode in the snapshots in which somebody holds a lease on it.
func (t *Table) InSnapshots(live ashlar.Inode) []ashlar.Inode {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.inSnapshots[live])
}

// entry returns the record of an inode, and creates it if necessary. t.mu must be held.
func (t *Table) entry(ino ashlar.Inode) *inode {
	i := t.inodes[ino]
	if i == nil {
		i = &inode{}
		t.inodes[ino] = i
		if wire.InSnapshot(ino) {
			t.inSnapshots[key.Live(ino)] = append(t.inSnapshots[key.Live(ino)], ino)
		}
	}
	return i
}

// tidy removes the record of an inode that nobody holds or waits for. t.mu must be held.
func (t *Table) tidy(ino ashlar.Inode, i *inode) {
	if len(i.held) > 0 || len(i.waiting) > 0 {
		return
	}
	delete(t.inodes, ino)
	if live := key.Live(ino); wire.InSnapshot(ino) {
		t.inSnapshots[live] = slices.DeleteFunc(t.inSnapshots[live], func(other ashlar.Inode) bool { return other == ino })
		if len(t.inSnapshots[live]) == 0 {
			delete(t.inSnapshots, live)
		}
	}
}
