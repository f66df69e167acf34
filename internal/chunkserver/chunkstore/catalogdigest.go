package chunkstore

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"math/bits"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ContentDigest identifies the current content of the blocks that one page of records describes. It
// proves that another replica has that content when the records here are gone.
//
// A change of the content first clears the digest (catalogcleared.go), and the next sync stores a new one.
// If the log may lack such a record after a crash, the digests of the marked extents are cleared, unless
// their unsynced writes are lost with the file. So a digest is never outdated.
//
// A new epoch first makes all digests of its group durable, and the first sync of a change in that epoch
// makes the content epoch durable. So a power loss keeps the digests of a chunk whose content epoch is older.
// They can differ from the file only by unsynced writes, which ClearSuspect settles before the chunk is served.
//
// A page with unresolved blocks can get no new digest. A write to it therefore keeps the old one, which
// then describes only the blocks that are recorded as unresolved. A further loss of records clears it.
type ContentDigest struct {
	Region
	sum  uint64
	only blockMap // see DigestsOfCopy
}

// superseded is the bit of a stored digest which says that other blocks of the page have changed since.
const superseded = 1

// Describes reports whether a damaged block is unchanged since the digest was computed.
func (d ContentDigest) Describes(b *wire.Block) bool {
	return d.sum&superseded == 0 || b.Is(wire.BlockRecorded)
}

// Matches reports whether blocks, which start at the digest's offset, have that content.
func (d ContentDigest) Matches(blocks []wire.Block) bool {
	regions := make([]region, (len(blocks)+perRegion-1)/perRegion)
	for i, b := range blocks {
		if d.Ignores(i) {
			continue
		}
		if b.State == Data { // an older release sends no hash
			b.Fingerprint = FingerprintOf(b.Data)
		} else if b.State == Lost && b.Is(wire.BlockKnown) && b.Keep == 0 {
			b.State = Data
		}
		r := &regions[i/perRegion]
		r.set(i%perRegion, b.State, b.Sum)
		r.hashes[i%perRegion] = b.Hash
	}
	return hasDigest(regions, d.sum&^superseded)
}

// hasDigest reports whether sum is a digest of a page. A stored digest does not name its hash function.
func hasDigest(regions []region, sum uint64) bool {
	return digestOf(regions, true) == sum || digestOf(regions, false) == sum
}

// digestOf hashes the states and fingerprints of a page. It returns 0 if they do not identify its content.
// fast selects XXH64 instead of SHA-256. The input consists of CRCs, so SHA-256 adds no protection.
func digestOf(regions []region, fast bool) uint64 {
	le, b := binary.LittleEndian, make([]byte, 0, pageSize)
	for i := range regions {
		r := &regions[i]
		if r.states == 0 {
			continue
		}
		b = le.AppendUint32(append(b, byte(i)), r.states)
		for j := range perRegion {
			switch s := r.state(j); {
			case s == Lost, s == Data && r.hashes[j] == 0:
				return 0
			case s == Data:
				b = le.AppendUint16(le.AppendUint32(b, r.sums[j]), r.hashes[j])
			}
		}
	}
	if fast {
		return max(superseded+1, xxhash.Sum64(b)&^superseded)
	}
	sum := sha256.Sum256(b)
	return max(superseded+1, le.Uint64(sum[:])&^superseded)
}

// pageData returns the range of a chunk that a page of records describes.
func pageData(page int) Region {
	first, n, _ := pageRegions(page)
	return Region{uint32(first) * ashlar.RegionSize, uint32(min(n, regionsMost-first)) * ashlar.RegionSize}
}

// EnableDigests lets the disk store content digests. Releases before 0.12.0 cannot read such a catalog.
func (d *Disk) EnableDigests() { d.catalog.digesting.Store(true) }

// StoresDigests reports whether EnableDigests was called.
func StoresDigests(d *Disk) bool { return d.catalog.digesting.Load() }

// UseFastDigests selects XXH64 for new digests. Those prove nothing to releases before 0.14.0.
func (d *Disk) UseFastDigests() { d.catalog.fastDigests.Store(true) }

// ContentDigests returns the digests that the catalog has for a chunk.
func (d *Disk) ContentDigests(k Key) []ContentDigest { return DecodeDigests(StoredDigests(d, k)) }

// StoredDigests returns the digests of a chunk by page.
func StoredDigests(d *Disk, k Key) []uint64 {
	e, _ := d.catalog.lock(k) // the caller's next step reports a failed disk
	defer d.catalog.unlock(e)
	if !e.isLive() {
		return nil
	}
	return slices.Clone(e.digests)
}

// UsableWithoutFirstPage reports whether a chunk may have readable blocks after a loss of the page with its header.
// That needs a digest of that page, records in other pages, or a lower layer.
func UsableWithoutFirstPage(d *Disk, k Key) bool {
	known, sums := d.catalog.about(k), StoredDigests(d, k)
	return !known.exact || len(known.bounds) > 1 || IsUpper(d, k) || len(sums) > 0 && sums[0] != 0 && sums[0]&superseded == 0
}

// DecodeDigests decodes the result of StoredDigests, which may come from another replica.
func DecodeDigests(sums []uint64) (out []ContentDigest) {
	for page, sum := range sums[:min(len(sums), pagesMost)] {
		if sum != 0 {
			out = append(out, ContentDigest{Region: pageData(page), sum: sum})
		}
	}
	return out
}

// setDigest changes the digest of a page. v.mu must be held.
func (v *catalog) setDigest(e *entry, page int, sum uint64) {
	if n := page + 1 - len(e.digests); n > 0 && sum != 0 {
		e.digests = append(e.digests, make([]uint64, n)...)
	}
	if page < len(e.digests) && e.digests[page] != sum {
		e.digests[page] = sum
		v.enqueue(e)
	}
}

// clearBeforeChange records that the digests of some pages are gone, before their content changes. The other
// digests then stay valid if the process is killed. c.wmu must be held.
func (v *catalog) clearBeforeChange(c *chunk, first, last int) error {
	recorded := true
	v.mu.Lock()
	for e, page := c.entry, first; e.isLive() && page <= last && page < len(e.digests); page++ {
		switch {
		case e.digests[page] == 0:
		case c.state.Load() != opened || c.pages[page] == nil || c.hasLost(page):
			v.d.table.setDigestOpening(0) // only the result of the change shows whether the digest can stay
		default:
			v.setDigest(e, page, 0)
			c.undigested |= 1 << page
			recorded = recorded && v.d.table.addCleared(c.key, page)
		}
	}
	if v.mu.Unlock(); recorded {
		return nil
	}
	return v.flush()
}

// outdateDigest notes that the content of a page has changed. With keep, the digest still describes the
// page's unresolved blocks. v.mu must be held.
func (v *catalog) outdateDigest(e *entry, page int, keep bool) {
	if keep && page < len(e.digests) && e.digests[page] != 0 {
		v.setDigest(e, page, e.digests[page]|superseded)
	} else {
		v.setDigest(e, page, 0)
	}
}

// clearSuperseded durably clears the superseded digests of a chunk, before further blocks are recorded
// as unresolved. Those may have changed since.
func (v *catalog) clearSuperseded(k Key) error {
	e, err := v.lock(k)
	found := false
	for page := 0; e.isLive() && page < len(e.digests); page++ {
		if e.digests[page]&superseded != 0 {
			v.setDigest(e, page, 0)
			found = true
		}
	}
	if v.unlock(e); !found {
		return err
	}
	return v.syncProofs()
}

// clearDigests clears the digests that overlap extents. v.mu must be held.
func (v *catalog) clearDigests(e *entry, x extents) {
	for page := range e.digests {
		if r := pageData(page); x&extentsOf(r.Off, r.Len) != 0 {
			v.setDigest(e, page, 0)
		}
	}
	e.trimDigests()
}

// suspectDigests returns the digests of a chunk's suspect extents by page, except superseded ones. c.wmu must be held.
func (v *catalog) suspectDigests(c *chunk) map[int]uint64 {
	s, _ := v.d.marks.suspicion(c.key)
	found := map[int]uint64{}
	v.mu.Lock()
	defer v.mu.Unlock()
	for page, sum := range c.entry.digests {
		if r := pageData(page); sum != 0 && sum&superseded == 0 && s.data&extentsOf(r.Off, r.Len) != 0 {
			found[page] = sum
		}
	}
	return found
}

// clearReadableDigests is for a chunk with an unreadable page of records. That chunk may stay suspect while
// its other pages are served. c.wmu must be held.
func (v *catalog) clearReadableDigests(c *chunk) {
	for _, page := range slices.Sorted(maps.Keys(v.suspectDigests(c))) {
		if _, err := v.d.page(c, min(page, c.pageCount()-1)); err == nil {
			v.mu.Lock()
			v.setDigest(c.entry, page, 0)
			v.mu.Unlock()
		}
	}
}

// regionsOf returns the part of a chunk's records that is on one page.
func regionsOf(regs []region, page int) []region {
	first, n, _ := pageRegions(page)
	return regs[min(first, len(regs)):min(first+n, len(regs))]
}

// outdateDiffering durably outdates the digests that a power loss has left different from the records.
// c.wmu must be held.
func (v *catalog) outdateDiffering(c *chunk, regs []region) error {
	differing := v.suspectDigests(c)
	maps.DeleteFunc(differing, func(page int, sum uint64) bool { return hasDigest(regionsOf(regs, page), sum) })
	if len(differing) == 0 {
		return nil
	}
	v.mu.Lock()
	for page := range differing {
		v.outdateDigest(c.entry, page, slices.ContainsFunc(regionsOf(regs, page), func(r region) bool { return r.hasLost() }))
	}
	v.mu.Unlock()
	return v.syncProofs()
}

// syncDigests makes the digests of a group durable, including those of its unsynced writes.
func (d *Disk) syncDigests(g ashlar.PGID) error {
	for _, k := range d.unsynced.in(g) {
		c := d.handles.peek(k)
		if c == nil { // closing a chunk stores its digests
			continue
		}
		if c.wmu.TryLock() { // a failover does not wait for a scrub or a repair
			d.catalog.updateDigests(c)
			c.wmu.Unlock()
		}
		d.handles.releaseNow(c)
	}
	return d.catalog.syncProofs()
}

// updateDigests stores the digests of the pages that were written. c.wmu must be held, or c unused.
func (v *catalog) updateDigests(c *chunk) {
	for ; c.undigested != 0 && v.digesting.Load(); c.undigested &= c.undigested - 1 {
		page := bits.TrailingZeros64(c.undigested)
		sum, t := c.pages[page].regions.digest(v.fastDigests.Load()), c.pages[page].tally()
		v.mu.Lock()
		// If c is being closed, another handle may have changed the page.
		if e := c.entry; sum != 0 && e.isLive() && boundOf(e.bounds(), page) == t {
			v.setDigest(e, page, sum)
		}
		v.mu.Unlock()
	}
}

// restoreDigests stores the digests that a crash has cleared. found are the tallies of their pages.
// c.wmu must be held.
func (v *catalog) restoreDigests(c *chunk, found []tally, digests []uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := c.entry
	if !e.isLive() || len(e.digests) == 0 && !v.digesting.Load() {
		return
	}
	for page, sum := range digests {
		if sum != 0 && (page >= len(e.digests) || e.digests[page] == 0) && boundOf(e.bounds(), page) == found[page] {
			v.setDigest(e, page, sum)
		}
	}
}
