package chunkstore

import (
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
)

const (
	// markGrain is how many layers one range mark covers.
	markGrain = 4096
	// marksLogMax is the size of the log at which it is rewritten, if it has
	// grown to twice what it was after the last time.
	marksLogMax = 192 << 10
	// Adding an extent to a chunk's mark costs a sync. A token bucket of this size and refill rate
	// limits those syncs. While it is empty, writers mark whole chunks.
	growthBurst   = 8
	growthPerTick = 4
)

// marks is the disk's write-intent log (I-8). A durable mark covers every change before it is made.
//
// The mark of a chunk covers its header, its records and some extents of its data. A range mark covers
// the new chunks of many layers (catalognew.go), so that creating files costs one sync in thousands.
//
// A mark expires at the second tick after its sync. It stays while a write to it is in flight, because
// other replicas may lack that write, and the table of writes in flight does not survive a power loss.
// It also stays while its extent is among the recentWrites.
type marks struct {
	d      *Disk
	j      *journal
	memory string // Disk.memory

	expireMu sync.Mutex // one call of expire at a time

	spareMu     sync.Mutex   // held while the spare files grow or may be used
	unusedMarks atomic.Int64 // how many chunks may be created before growSpares runs again

	mu     sync.Mutex
	chunks map[Key]chunkMark
	grains map[ashlar.LayerID]uint64 // the tickets of the range marks, by first layer
	tokens int                       // see growthBurst
	base   int64                     // size of the log after its last rewriting
	// notedFrame and notedTicket describe the last record of noteCatalog.
	notedFrame  uint32
	notedTicket uint64
	upToDate    map[Key]ashlar.Epoch // see uptodate.go
	synced      map[ashlar.PGID]mark // see SetSyncedEpoch
	uncompared  uncomparedDisks

	// Changing suspects needs both mu and suspectMu. Readers take only suspectMu, because mu is held
	// while the log is rewritten.
	suspectMu sync.RWMutex
	suspects  map[ashlar.PGID]map[Key]suspicion
	// undecidedAdded counts the undecided ranges since the opening, so that no tick visits all suspects.
	undecidedAdded int
}

// chunkMark is the mark of one chunk.
type chunkMark struct {
	marked  extents
	ticket  uint64  // marked is durable with it
	written extents // the part of marked that was written
	// hold is the number of ticks for which a mark of the whole chunk is not narrowed. It starts again
	// whenever that mark saves a sync.
	hold int
	idle bool // only the recentWrites keep the mark
}

func grainOf(l ashlar.LayerID) ashlar.LayerID { return l &^ (markGrain - 1) }

// mayHaveNewChunks reports whether a range mark covers a layer.
func (m *marks) mayHaveNewChunks(l ashlar.LayerID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, ok := m.grains[grainOf(l)]
	return ok
}

// markDirty must precede a change to a chunk's header or records that leaves its content as it is.
// c.wmu must be held.
func (d *Disk) markDirty(c *chunk) error { return d.markData(c, 0) }

// markData must precede a change to the content of extents. c.wmu must be held.
func (d *Disk) markData(c *chunk, x extents) error { return d.marks.cover(c, x, false) }

// cover returns when a durable mark covers extents of a chunk. creating says that createFile is called
// next. c.wmu must be held.
func (m *marks) cover(c *chunk, x extents, creating bool) error {
	c.bulk = nil
	if creating {
		if err := m.reserveMark(c.key); err != nil {
			return err
		}
	}
	// The power loss has not torn later writes.
	if staysSuspect(m.d, c.key) {
		if err := m.clearTorn(c.key, x); err != nil {
			return err
		}
	}
	if c.dirty && c.marked.contains(x) {
		return nil
	}
	// This comes first, so that the mark cannot expire.
	kick := m.d.unsynced.add(c.key, x) > unsyncedMax
	var ticket uint64
	m.mu.Lock()
	if creating || m.d.catalog.isNew(c.entry) {
		first := grainOf(c.key.Layer)
		ticket = m.coverGrain(first)
		// The next range is marked in advance, in the same batch or in the background.
		if _, ok := m.grains[first+markGrain]; !ok && m.coverGrain(first+markGrain) > ticket {
			kick = true
		}
	} else {
		ticket = m.coverExtents(c.key, x)
	}
	kick = kick || m.oversized()
	m.mu.Unlock()
	if kick {
		m.d.kick()
	}
	if err := m.j.wait(ticket); err != nil {
		return err
	}
	c.dirty, c.marked = true, c.marked|x
	return nil
}

// coverGrain returns the ticket of a range mark, which it adds if needed. m.mu must be held.
func (m *marks) coverGrain(first ashlar.LayerID) uint64 {
	ticket, ok := m.grains[first]
	if !ok {
		ticket = m.j.add(encodeRangeMark(0, first))
		m.grains[first] = ticket
	}
	return ticket
}

// coverExtents returns the ticket of a mark for a write to extents. m.mu must be held.
func (m *marks) coverExtents(k Key, x extents) uint64 {
	old := m.chunks[k]
	want := old.marked | x
	switch {
	case want == old.marked:
	case m.tokens == 0:
		want = allExtents
	case old.marked != 0:
		m.tokens--
	}
	c := m.set(k, want)
	if want == allExtents && !c.written.contains(x) {
		c.hold = syncTicks
	}
	c.written |= x
	m.chunks[k] = c
	return c.ticket
}

// set makes the mark of a chunk name exactly these extents. m.mu must be held.
func (m *marks) set(k Key, x extents) chunkMark {
	c, ok := m.chunks[k]
	if ok && c.marked == x {
		return c
	}
	if ticket := m.j.add(encodeChunkMark(markChunk, 0, k, x)); !ok || !c.marked.contains(x) {
		c.ticket = ticket
	}
	c.marked = x
	m.chunks[k] = c
	return c
}

// expire runs at every tick. It reduces the marks to those that are needed, or were needed since its last
// call. Writers do not wait for its syncs.
func (m *marks) expire() error {
	m.expireMu.Lock()
	defer m.expireMu.Unlock()
	v := m.d.catalog
	// Without its mark, only the catalog tells that a chunk has changed.
	if err := v.sync(); err != nil {
		return err
	}
	m.mu.Lock()
	m.tokens = min(m.tokens+growthPerTick, growthBurst)
	stillNew, leaving := v.splitNew()
	needed, synced := m.d.unsynced.takeActivity()
	// These come second, because a sync may just have moved a chunk here.
	m.d.eachUnborn(func(k Key) { needed[k] = allExtents })
	m.d.inflight.each(func(k Key, x extents) { needed[k] |= x })
	recent := m.d.unsynced.recentExtents()
	grains := map[ashlar.LayerID]bool{}
	for _, k := range stillNew {
		grains[grainOf(k.Layer)] = true
		if _, ok := m.chunks[k]; !ok {
			delete(needed, k)
		}
	}
	for _, e := range leaving {
		grains[grainOf(e.key.Layer)] = true
		if x := recent[e.key]; x != 0 {
			needed[e.key] |= x
		}
	}
	if chunks, ranges := m.expireChunks(needed, synced, recent), m.expireGrains(grains); chunks || ranges {
		m.j.add(m.catalogMark())
	}
	m.mu.Unlock()
	if err := m.j.waitAll(); err != nil {
		return err
	}
	v.establish(leaving)
	return nil
}

// expireChunks marks the needed extents, keeps the marks of the synced and recent ones, and ends all others.
// It reports whether a mark has ended or become idle. m.mu must be held.
func (m *marks) expireChunks(needed, synced, recent map[Key]extents) (ended bool) {
	for k, c := range m.chunks {
		_, isNeeded := needed[k]
		_, isSynced := synced[k]
		if idle := !isNeeded && !isSynced; !idle || recent[k] != 0 {
			needed[k] |= (synced[k] | recent[k]) & c.marked
			ended = ended || idle && !c.idle
			c.idle = idle
			m.chunks[k] = c
		} else {
			delete(m.chunks, k)
			m.j.add(encodeChunkMark(markChunk, flagExpired, k, 0))
			ended = true
		}
	}
	for k, x := range needed {
		c := m.chunks[k]
		if c.hold > 0 {
			c.hold--
		} else {
			c = m.set(k, x)
		}
		c.written = x
		m.chunks[k] = c
	}
	return ended
}

// expireGrains ends the range marks, except for the used ones and their successors. It reports whether a
// mark has ended. m.mu must be held.
func (m *marks) expireGrains(used map[ashlar.LayerID]bool) (ended bool) {
	for first := range m.grains {
		if !used[first] && !used[first-markGrain] {
			delete(m.grains, first)
			m.j.add(encodeRangeMark(flagExpired, first))
			ended = true
		}
	}
	return ended
}

// expireAll ends the marks of all synced writes without delay.
func (m *marks) expireAll() error {
	m.d.unsynced.clearRecent()
	if err := m.expire(); err != nil {
		return err
	}
	return m.expire()
}

// oversized reports whether the log is due for a rewrite. m.mu must be held.
func (m *marks) oversized() bool { return m.j.size() > max(marksLogMax, 2*m.base) }

// compact rewrites the log if it is oversized.
func (m *marks) compact() error {
	m.mu.Lock()
	due := m.oversized()
	m.mu.Unlock()
	if !due {
		return nil
	}
	return m.rewrite()
}

// rewrite replaces the log by one that has only the current marks.
func (m *marks) rewrite() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.spareMu.Lock()
	defer m.spareMu.Unlock()
	m.j.worstSize = m.worstSize()
	if err := m.j.rewrite(m.records()); err != nil {
		return err
	}
	m.base = m.j.size()
	return nil
}

// records encodes the current marks. m.mu must be held, or m not shared yet.
func (m *marks) records() [][]byte {
	bodies := [][]byte{(&mark{kind: markBoot, boot: m.memory}).encode()}
	for k, c := range m.chunks {
		bodies = append(bodies, encodeChunkMark(markChunk, 0, k, c.marked))
	}
	for first := range m.grains {
		bodies = append(bodies, encodeRangeMark(0, first))
	}
	for _, keys := range m.suspects {
		for k, s := range keys {
			bodies = s.appendRecords(bodies, k)
		}
	}
	for k, rebuiltIn := range m.upToDate {
		if m.wasUpToDate(k) || m.unchangedSinceRecord(k) {
			bodies = append(bodies, encodeUpToDate(k, rebuiltIn))
		}
	}
	for g, r := range m.synced {
		if _, ok := m.d.Group(g); ok {
			bodies = append(bodies, r.encode())
		}
	}
	for g, disks := range m.uncompared {
		for disk := range disks {
			bodies = append(bodies, encodeUncompared(g, disk, true))
		}
	}
	return append(bodies, m.catalogMark())
}

// catalogMark encodes how far the catalog's log is synced.
func (m *marks) catalogMark() []byte {
	v := m.d.catalog
	return (&mark{kind: markUnsuspect, key: Key{Layer: ashlar.LayerID(v.id)}, value: uint64(v.log.synced.Load())}).encode()
}

// noteCatalog records how far the catalog's log is synced. The record becomes durable in time, unless
// wait is set.
func (m *marks) noteCatalog(wait bool) error {
	m.mu.Lock()
	if frame := m.d.catalog.log.synced.Load(); frame != m.notedFrame {
		m.notedFrame, m.notedTicket = frame, m.j.add(m.catalogMark())
	}
	ticket := m.notedTicket
	m.mu.Unlock()
	if !wait {
		return nil
	}
	return m.j.wait(ticket)
}
