package chunkstore

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// suspicion says which data of a suspect chunk is in doubt. Its header and records always are.
type suspicion struct {
	data extents // may differ from the other replicas
	torn extents // the part of data in which a write may have been interrupted
	// frozen says that a freeze had synced all writes of clients (frozen.go).
	frozen    bool
	source    ashlar.DiskID // see SetSource
	undecided undecidedRanges
}

func (s suspicion) plus(o suspicion) suspicion {
	sum := suspicion{data: s.data | o.data, torn: s.torn | o.torn, source: cmp.Or(o.source, s.source)}
	sum.undecided = slices.Concat(s.undecided, o.undecided)
	sum.frozen = sum.data != 0 && !s.mayLackWrites() && !o.mayLackWrites()
	return sum
}

func (s suspicion) mayLackWrites() bool { return s.data != 0 && !s.frozen }

func (s suspicion) appendRecords(bodies [][]byte, k Key) [][]byte {
	if s.source != 0 {
		bodies = append(bodies, encodeSourceMark(k, s.source))
	}
	for _, r := range s.undecided {
		bodies = append(bodies, encodeUndecidedMark(k, r))
	}
	var flags byte
	if s.frozen {
		flags = flagFrozen
	}
	if s.data != s.torn {
		bodies = append(bodies, encodeChunkMark(markSuspect, flags|flagNotTorn, k, s.data))
		if s.torn == 0 {
			return bodies
		}
	}
	return append(bodies, encodeChunkMark(markSuspect, flags, k, s.torn))
}

// addSuspect needs m.mu and m.suspectMu, unless the disk is being opened.
func (m *marks) addSuspect(k Key, s suspicion) {
	if m.suspects[k.Group] == nil {
		m.suspects[k.Group] = map[Key]suspicion{}
	}
	m.suspects[k.Group][k] = m.suspects[k.Group][k].plus(s)
	m.undecidedAdded += len(s.undecided)
}

// suspectRecords durably makes a chunk suspect, but none of its data.
func (m *marks) suspectRecords(k Key) error {
	if _, ok := m.suspicion(k); ok {
		return nil
	}
	return m.j.wait(m.suspect(k, suspicion{}))
}

// suspect adds to the suspicion of a chunk, and returns the ticket of its record.
func (m *marks) suspect(k Key, s suspicion) (ticket uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.suspectMu.Lock()
	m.addSuspect(k, s)
	m.suspectMu.Unlock()
	return m.j.add(s.appendRecords(nil, k)...)
}

// clearTorn durably records that an earlier power loss no longer explains damage in some extents (I-15).
// The extents stay suspect.
func (m *marks) clearTorn(k Key, x extents) error {
	if _, ok := m.suspicion(k); !ok {
		return nil
	}
	m.mu.Lock()
	if s := m.suspects[k.Group][k]; s.torn&x != 0 {
		s.torn &^= x
		m.replaceSuspicion(k, s)
	}
	m.mu.Unlock()
	return m.j.waitAll() // another caller may have added the record
}

// replaceSuspicion needs m.mu, and a chunk that is suspect.
func (m *marks) replaceSuspicion(k Key, s suspicion) {
	m.j.add(s.appendRecords([][]byte{(&mark{kind: markUnsuspect, key: k}).encode()}, k)...)
	m.suspectMu.Lock()
	defer m.suspectMu.Unlock()
	m.suspects[k.Group][k] = s
}

// ClearTorn durably empties MayBeTorn, after all blocks of a chunk were found intact or were repaired.
func (d *Disk) ClearTorn(k Key) error { return d.marks.clearTorn(k, allExtents) }

// suspectUnfinished durably makes the chunks suspect that a truncation or a merge has changed in the last
// in-sync epoch. Restored masters may never repeat that operation, so it may stay on this replica alone.
func (d *Disk) suspectUnfinished() error {
	const page = 4096
	for _, g := range d.Groups() {
		g.LastInSync = SourceEpoch(d, g.Config.ID)
		for from, more := (Change{}), g.LastInSync != 0; more; {
			changes, _, err := d.Changes(g.Config.ID, g.LastInSync, from, page) // a rebuilt catalog is compared anyway
			if err != nil {
				return err
			}
			for _, c := range changes {
				if from = c.Next(); c.Epoch == g.LastInSync+1 && !c.Deleted {
					d.marks.suspect(Key{g.Config.ID, c.Layer, c.Index}, suspicion{data: allExtents})
				}
			}
			more = len(changes) == page && from.Epoch == g.LastInSync+1
		}
	}
	return d.marks.j.waitAll()
}

func (m *marks) suspicion(k Key) (s suspicion, ok bool) {
	m.suspectMu.RLock()
	defer m.suspectMu.RUnlock()
	s, ok = m.suspects[k.Group][k]
	return s, ok
}

// Suspect returns the chunks of a group that were dirty when power was lost:
// they may be torn, or lack writes, and are served only after they were
// compared with other members (I-8). Some may have no file; a chunk that was
// made since its last sync and lost as a whole may not be listed, and is found
// missing when lists of chunks are compared.
func (d *Disk) Suspect(g ashlar.PGID) []wire.ChunkKey {
	d.marks.suspectMu.RLock()
	defer d.marks.suspectMu.RUnlock()
	out := make([]wire.ChunkKey, 0, len(d.marks.suspects[g]))
	for k := range d.marks.suspects[g] {
		if k != unverifiedKey(g) {
			out = append(out, wire.ChunkKey{Layer: k.Layer, Index: k.Index})
		}
	}
	slices.SortFunc(out, wire.ChunkKey.Compare)
	return out
}

// IsSuspect reports whether Suspect returns a chunk.
func (d *Disk) IsSuspect(k Key) bool {
	_, ok := d.marks.suspicion(k)
	return ok
}

// SuspectRanges returns the ranges of a chunk whose data may be torn or lack writes. There are none if
// only its header or records are suspect. The ranges may extend beyond the end of the chunk.
func (d *Disk) SuspectRanges(k Key) []Region {
	s, _ := d.marks.suspicion(k)
	return s.data.ranges()
}

// MayBeTorn returns the part of SuspectRanges in which an interrupted write can explain a checksum
// mismatch. Elsewhere a mismatch is damage.
func (d *Disk) MayBeTorn(k Key) []Region {
	s, _ := d.marks.suspicion(k)
	return s.torn.ranges()
}

// ClearSuspect records that a chunk was verified. If that changed the chunk, its suspect ranges stay
// marked until it is synced. The record becomes durable within a tick. A chunk stays suspect while a full
// disk cannot list it as unresolved, while its leftovers cannot be removed, or while it has undecided ranges.
// It no longer counts as torn.
func (d *Disk) ClearSuspect(k Key) error {
	err := d.clean(k)
	if err == nil && (len(d.marks.undecided(k)) == 0 || !d.Has(k)) {
		d.dropSuspects(k)
	}
	return cmp.Or(d.ClearTorn(k), err)
}

// dropSuspects is ClearSuspect for chunks that are clean or have no file.
func (d *Disk) dropSuspects(keys ...Key) {
	m := d.marks
	keys = slices.DeleteFunc(slices.Clone(keys), d.unresolved.isUnsaved)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, k := range keys {
		s, ok := m.suspects[k.Group][k]
		if !ok {
			continue
		}
		if _, unborn := d.unborn.Load(k); unborn { // without a mark it would count as damaged
			m.set(k, allExtents)
		} else if d.unsynced.has(k) {
			d.unsynced.add(k, s.data)
			m.set(k, m.chunks[k].marked|s.data)
		}
		d.unclean.Delete(k)
		m.j.add((&mark{kind: markUnsuspect, key: k}).encode())
		m.suspectMu.Lock()
		delete(m.suspects[k.Group], k)
		m.suspectMu.Unlock()
	}
}
