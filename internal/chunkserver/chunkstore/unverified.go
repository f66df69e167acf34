package chunkstore

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A disk is unclean when it is opened after a power loss, after a failed write, or as a
// snapshot that was taken while it was open. Each of its groups may then lack acknowledged
// writes, also in chunks that are gone without a trace. Such a group is unverified until a
// catch-up ends or the masters make it the only in-sync replica. So is a group that has lost the
// file of a marked chunk while the process was dead.
//
// The state is stored as a suspect mark of layer 0, which no object has. An earlier release
// treats it as a suspect chunk without a file and clears it at the same two points.

func unverifiedKey(g ashlar.PGID) Key { return Key{Group: g} }

// markUnverified marks every group of a disk that is being opened.
func (d *Disk) markUnverified() {
	for _, r := range d.Groups() {
		d.marks.addSuspect(unverifiedKey(r.Config.ID), suspicion{})
	}
}

// Unverified tells whether the disk was opened unclean since SetVerified was last called for
// a group. The answer survives restarts.
func (d *Disk) Unverified(g ashlar.PGID) bool { return d.IsSuspect(unverifiedKey(g)) }

// SetVerified durably records that a group is no longer unverified, and which of its chunks were verified.
func (d *Disk) SetVerified(g ashlar.PGID) error {
	d.dropSuspects(unverifiedKey(g))
	return d.marks.j.waitAll()
}

// SetSource records that another replica has data for the suspect holes of some chunks, and makes them suspect.
// Disk 0 cancels that, and so does ClearSuspect. SyncSources makes the change durable.
// A full disk stores no new source. It stores a replacement or cancellation if the journal has space.
func SetSource(d *Disk, g ashlar.PGID, source ashlar.DiskID, chunks ...wire.ChunkKey) {
	d.marks.setSource(g, source, chunks, false)
}

// KeepSource is SetSource that also stores a new source on a full disk, if the journal has space. It is for
// sources that stay until the disk has space again, so that retries do not use up the journal.
func KeepSource(d *Disk, k Key, source ashlar.DiskID) {
	d.marks.setSource(k.Group, source, []wire.ChunkKey{k.inGroup()}, true)
}

func (m *marks) setSource(g ashlar.PGID, source ashlar.DiskID, chunks []wire.ChunkKey, evenIfFull bool) {
	d := m.d
	fits := d.Fits(6 * uint64(len(chunks)) * markSpace) // two further records end it, and the mirror grows too
	m.suspectMu.RLock()
	records := len(chunks) + len(m.suspects[g]) // each suspicion still needs the record that ends it
	m.suspectMu.RUnlock()
	stored := fits
	if !fits {
		stored, _ = m.haveSpace(d, records) // an error fails the disk
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range chunks {
		k := Key{g, c.Layer, c.Index}
		s := m.suspects[g][k]
		if s.source == source || s.source == 0 && !fits && (!evenIfFull || !stored) {
			continue
		}
		s.source = source
		m.suspectMu.Lock()
		m.addSuspect(k, suspicion{})
		m.suspects[g][k] = s
		if m.suspectMu.Unlock(); stored {
			m.j.add(encodeSourceMark(k, source))
		}
	}
}

// SyncSources waits for the records of SetSource.
func SyncSources(d *Disk) error { return d.marks.j.waitAll() }

// Source returns the replica that SetSource has recorded for a chunk, or 0.
func Source(d *Disk, k Key) ashlar.DiskID {
	s, _ := d.marks.suspicion(k)
	return s.source
}

// MarkSuspect durably makes all data of some chunks suspect, but not torn. They need not exist.
// It fails with NoSpace if the journal cannot take the records, because a failed append would fail the whole disk (I-17).
func (d *Disk) MarkSuspect(g ashlar.PGID, chunks []wire.ChunkKey) error {
	var keys []Key
	for _, c := range chunks {
		k := Key{g, c.Layer, c.Index}
		if s, _ := d.marks.suspicion(k); s.data != allExtents {
			keys = append(keys, k)
		}
	}
	if ok, err := d.marks.haveSpace(d, 2*len(keys)); err != nil { // a second record ends each suspicion
		return err
	} else if !ok {
		return ashlar.E("record missing chunks", ashlar.NoSpace, d.dir, errors.New("the disk is full; free some space on it"))
	}
	for _, k := range keys {
		d.marks.suspect(k, suspicion{data: allExtents})
	}
	return d.marks.j.waitAll()
}

// haveSpace reports whether some records fit on the disk, or into the space that the journal has allocated.
func (m *marks) haveSpace(d *Disk, records int) (bool, error) {
	need := int64(records) * markSpace
	if need == 0 || d.Fits(2*uint64(need)) { // the mirror grows too
		return true, nil
	}
	size, err := smallestSize(m.j.fs, m.j.path)
	if err != nil {
		return false, d.lose(err)
	}
	return size >= m.j.size()+need, nil
}
