package chunkstore

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Merger makes the steps of a downward merge on one disk. Each step is safe to repeat, and none changes
// the data that the upper layer shows. The caller keeps other requests out, and starts a step only when all
// in-sync replicas have made the previous one. See docs/internals/protocol/layers.md.
type Merger struct {
	Disk         *Disk
	Group        ashlar.PGID
	Lower, Upper ashlar.LayerID
	// Epoch labels the changed regions.
	Epoch ashlar.Epoch
	// LastReplica says that no repair is possible, so damaged blocks wait only for read errors.
	LastReplica bool
	// SplitPages lets Plan end a range at any region, to save space. The caller releases each range at once.
	SplitPages bool
}

func (m *Merger) lower(index uint32) Key { return Key{m.Group, m.Lower, index} }
func (m *Merger) upper(index uint32) Key { return Key{m.Group, m.Upper, index} }

// Begin gives the upper layer its tombstone, which records the direction of the merge on the disk.
func (m *Merger) Begin() error {
	d := m.Disk
	switch e, _ := d.Stacked(m.Group, m.Upper); {
	case e.Parent == m.Lower:
	case e.Parent != 0 || d.Generation(m.Group, m.Lower) == merged:
		return ashlar.E("merge", ashlar.Conflict, fmt.Sprintf("layer %x", uint64(m.Upper)), fmt.Errorf("the layer below it is %x, not %x", uint64(e.Parent), uint64(m.Lower)))
	default: // the file got this group after the lower layer was frozen
		if err := d.SetStacks(m.Group, []wire.Stacked{{Layer: m.Upper, Parent: m.Lower, Hidden: wire.HiddenNone}}); err != nil {
			return err
		}
	}
	return d.SetGeneration(m.Group, m.Upper, merged)
}

const (
	// A Trim that removes chunks raises the generation to the next multiple of trimStep.
	// A truncation or freeze adds only one, so it does not reach such a multiple in practice.
	trimStep = 1 << 32
	// TrimRemainder is the part of the rise that follows the removal. A rise of only one would look like a freeze.
	TrimRemainder = 2
)

// GenerationAfterTrim returns the argument of Trim. It is the same before and during a trim, so an
// unfinished trim never reaches the generation of a finished one, however often it begins (I-15).
// A trim that removes nothing keeps the generation, because a rise makes absent replicas copy the whole layer.
func GenerationAfterTrim(gen ashlar.Generation, hidesChunks bool) ashlar.Generation {
	unfinished := gen%trimStep == trimStep-TrimRemainder
	if gen == merged || !hidesChunks && !unfinished {
		return gen
	}
	return (gen/trimStep + 1) * trimStep
}

// Trim truncates the lower layer where the upper layer hides it, and raises its generation to gen. It
// does nothing after Unhide. After about the given time it stops with ErrUnfinished.
func (m *Merger) Trim(gen ashlar.Generation, limit time.Duration) error {
	e, _ := m.Disk.Stacked(m.Group, m.Upper)
	if e.Parent != m.Lower || e.Hidden == wire.HiddenNone {
		return nil
	}
	// After a crash, the generation must show both that chunks may be gone, and that some may be left (I-15).
	if err := m.Disk.SetGeneration(m.Group, m.Lower, gen-min(gen, TrimRemainder)); err != nil {
		return err
	}
	if err := m.Disk.Cut(m.Group, m.Lower, e.Hidden, nil, m.Epoch, limit); err != nil {
		return err
	}
	return m.Disk.SetGeneration(m.Group, m.Lower, gen)
}

// Unhide lets all of the trimmed lower layer show.
func (m *Merger) Unhide() error {
	return m.Disk.SetHidden(m.Group, []wire.Stacked{{Layer: m.Upper, Parent: m.Lower, Hidden: wire.HiddenNone}})
}

// EachChunk calls f with the part of each upper chunk that is in [from, to).
func (m *Merger) EachChunk(from, to wire.LayerOffset, f func(index uint32, part Region) error) error {
	for from < to {
		next, err := m.Disk.ChunksOf(m.Group, m.Upper, from.Chunk(), 1)
		if err != nil || len(next) == 0 {
			return err
		}
		lo, hi := max(from, wire.OffsetIn(next[0], 0)), min(to, wire.OffsetIn(next[0], ashlar.ChunkSizeMax))
		if lo >= to {
			break
		}
		if lo < hi {
			if err := f(next[0], Region{lo.Off(), uint32(hi - lo)}); err != nil {
				return err
			}
		}
		from = wire.OffsetIn(next[0]+1, 0)
	}
	return nil
}

// Plan returns the end of a range that has a limited number of upper chunks and about bytesMax of data.
// The range ends between two pages of records, because a digest identifies only the copy of a whole page (I-16).
func (m *Merger) Plan(from wire.LayerOffset, chunks int, bytesMax uint64) (to wire.LayerOffset, bytes uint64, err error) {
	list, err := m.Disk.ChunksOf(m.Group, m.Upper, from.Chunk(), chunks+1)
	for n, index := range list {
		if n == chunks || bytes >= bytesMax {
			return wire.OffsetIn(index, 0), bytes, nil
		}
		regs, _ := m.Disk.allRecords(m.upper(index)) // the step itself handles damage
		for i := range regs {
			at, size := wire.OffsetIn(index, uint32(i)*ashlar.RegionSize), dataBytes(regs[i:i+1])
			if at < from {
				continue
			}
			if _, slot := metaPageOf(i); bytes >= bytesMax && (slot == 0 || m.SplitPages && size > 0) && dataBytes(regs[i:]) > 0 {
				return at, bytes, nil
			}
			bytes += size
		}
	}
	return wire.LayerEnd, bytes, err
}

// Copy writes the upper blocks in [from, to) into the lower layer, including zero blocks. It also
// rewrites blocks that it has copied before, so that a replica that has left since is sent them.
func (m *Merger) Copy(from, to wire.LayerOffset) error {
	if err := m.EachChunk(from, to, m.prepareCopy); err != nil {
		return err
	}
	if err := m.recordDigests(from, to); err != nil {
		return err
	}
	if err := m.recordBlockMaps(from, to); err != nil { // first, so that an interrupted copy has its map (I-16)
		return err
	}
	return m.EachChunk(from, to, m.copyChunk)
}

// prepareCopy fails if a lower chunk needs a repair. The last replica restores both headers instead.
func (m *Merger) prepareCopy(index uint32, _ Region) error {
	if m.LastReplica {
		return cmp.Or(m.restoreHeader(m.upper(index)), m.restoreHeader(m.lower(index)))
	}
	return m.checkLower(index)
}

func (m *Merger) copyChunk(index uint32, part Region) error {
	d, source, target := m.Disk, m.upper(index), m.lower(index)
	upper, err := d.allRecords(source)
	if err != nil {
		return err
	}
	lower, err := d.allRecords(target)
	if err != nil {
		return err
	}
	if len(lower) < len(upper) {
		lower = make([]region, len(upper))
	}
	origin, cover := m.datedOrigin(source), coveredFrom(upper)
	for i := int(part.Off / ashlar.RegionSize); i < min(len(upper), int((part.Off+part.Len)/ashlar.RegionSize)); i++ {
		if upper[i].states == 0 {
			continue
		}
		at := Region{uint32(i) * ashlar.RegionSize, ashlar.RegionSize}
		err := moveBlocks(d, source, target, at, m.Epoch, func(in *wire.Blocks, put func(*wire.Blocks) error) error {
			check := checkMovableBlocks
			if m.LastReplica {
				check = checkReadable
			}
			if err := check(d, source, in); err != nil {
				return err
			}
			in.Origin, in.End = origin, max(in.End, min(in.Off+lower[i].end, cover))
			return storeRegion(in, &lower[i], put)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkLower fails if a lower chunk has lost its file or records. A change would then outdate the copy
// of an absent replica, which may be the last one.
func (m *Merger) checkLower(index uint32) error {
	k := m.lower(index)
	if err := CheckMovable(m.Disk, k); err != nil || !m.Disk.Has(k) {
		return err
	}
	return m.Disk.requireFiles([]Key{k})
}

// storeRegion stores the blocks of a region that are not absent. old is the target's record.
func storeRegion(in *wire.Blocks, old *region, put func(*wire.Blocks) error) error {
	for i := range in.List {
		// The lower bytes may be the better copy of a damaged block.
		if b := &in.List[i]; b.State == Lost && (isZero(b.Data) || b.Is(wire.BlockKnown) && old.sums[i] == b.Sum && (b.Hash == 0 || old.hashes[i] == b.Hash)) {
			b.Data = nil
		}
	}
	for _, r := range blocksWhere(0, len(in.List), func(i int) bool { return in.List[i].State != Absent }) {
		run := *in
		run.Off, run.List = in.Off+r.Off, in.List[r.Off/block:][:r.Len/block]
		if err := put(&run); err != nil {
			return err
		}
	}
	return nil
}

// restoreHeader replaces a damaged header by that of another chunk of the two layers.
func (m *Merger) restoreHeader(k Key) error {
	if info, _, err := m.Disk.Info(k); !info.Damaged {
		return err
	}
	if _, err := m.Disk.allRecords(k); HeaderUnreadable(err) { // a new header would cost the records in its page
		if err := delayMove(m.Disk, m.upper(k.Index), blockAddress{k, headerBlock}); err != nil {
			return err
		}
	}
	for _, l := range []ashlar.LayerID{m.Upper, m.Lower} {
		others, err := m.Disk.ChunksOf(m.Group, l, 0, takePage)
		if err != nil {
			return err
		}
		for _, index := range append([]uint32{k.Index}, others...) {
			if info, _, _ := m.Disk.Info(Key{m.Group, l, index}); info.ChunkSize != 0 {
				return m.Disk.RestoreHeader(k, info.ChunkSize, info.Origin, m.Epoch)
			}
		}
	}
	return headerError(k, nil)
}

// coveredFrom returns the offset from which a chunk has no absent block, as after a truncation.
func coveredFrom(regs []region) uint32 {
	b := len(regs) * perRegion
	for b > 0 && regs[(b-1)/perRegion].state((b-1)%perRegion) != Absent {
		b--
	}
	return uint32(b) * block
}

// datedOrigin returns a chunk's origin with the time of its last write. A recovery of the metadata would
// otherwise take the merge for a write.
func (m *Merger) datedOrigin(k Key) wire.Origin {
	info, _, _ := m.Disk.Info(k) // the caller has opened the chunk
	if st, err := m.Disk.fs.Stat(m.Disk.chunkPath(k)); err == nil && info.Mtime == 0 {
		info.Mtime = st.ModTime().UnixNano()
	}
	return info.Origin
}

// Release removes the upper blocks in [from, to). All in-sync replicas must have copied and synced them
// in this epoch.
func (m *Merger) Release(from, to wire.LayerOffset) error {
	var whole []wire.ChunkKey
	err := m.EachChunk(from, to, func(index uint32, part Region) error {
		if err := m.checkCopied(index, part); err != nil {
			return err
		}
		if part.Len == ashlar.ChunkSizeMax {
			whole = append(whole, m.upper(index).inGroup())
			return nil
		}
		var copied []Region
		if err := m.Disk.written(m.upper(index), part.Off, part.Len, func(off, n uint32) { copied = addRegion(copied, off, n) }); err != nil {
			return err
		}
		return m.free(m.upper(index), copied)
	})
	if err == nil && len(whole) > 0 {
		err = m.Disk.DeleteChunks(m.Group, whole)
	}
	if err != nil {
		return err
	}
	return m.recordBlockMaps(from, to) // a partly released chunk has fewer blocks now
}

// checkCopied fails if the lower chunk has lost its file or its records since Copy.
func (m *Merger) checkCopied(index uint32, part Region) error {
	d := m.Disk
	upper, err := d.allRecords(m.upper(index))
	if err == nil && d.Has(m.lower(index)) {
		err = d.requireFiles([]Key{m.lower(index)})
	}
	if err != nil {
		return err
	}
	lower, err := d.allRecords(m.lower(index))
	for b := int(part.Off / block); err == nil && b < min(len(upper)*perRegion, int((part.Off+part.Len)/block)); b++ {
		want, got := upper[b/perRegion].block(b%perRegion), blockRecord{}
		if b/perRegion < len(lower) {
			got = lower[b/perRegion].block(b % perRegion)
		}
		if want.state != Absent && got.state == Absent || want.state == Data && got.sum != want.sum || want.state == Zero && got.state != Zero {
			err = ashlar.E("merge", ashlar.NotReady, m.upper(index).String(), errors.New("the chunk must be copied again"))
		}
	}
	return err
}

// Relink puts the children of the empty upper layer on the lower layer.
func (m *Merger) Relink() error {
	d := m.Disk
	if left, err := d.ChunksOf(m.Group, m.Upper, 0, 1); err != nil {
		return err
	} else if len(left) > 0 {
		return ashlar.E("merge", ashlar.NotReady, m.upper(left[0]).String(), errors.New("the chunk has not been merged yet"))
	}
	var children []wire.Stacked
	for _, l := range d.NearestOver(m.Group, m.Upper, 2)[1:] {
		children = append(children, wire.Stacked{Layer: l})
	}
	return d.changeStacks(m.Group, children, func(e wire.Stacked, old *wire.Stacked) *wire.Stacked {
		if old == nil {
			return nil
		}
		return &wire.Stacked{Layer: e.Layer, Parent: m.Lower, Hidden: old.Hidden}
	})
}

// Prune frees the lower blocks that the upper chunks in [from, to) cover. These chunks must be durable
// on all in-sync replicas. Damaged chunks stay as they are.
func (m *Merger) Prune(from, to wire.LayerOffset) error {
	// After Begin, the covered blocks are copies that the merge needs.
	if e, _ := m.Disk.Stacked(m.Group, m.Upper); e.Parent != m.Lower || m.Disk.Generation(m.Group, m.Upper) == merged {
		return nil
	}
	return m.EachChunk(from, to, func(index uint32, _ Region) error {
		if err := m.pruneChunk(index, 0); !errors.Is(err, ashlar.Corrupt) {
			return err
		}
		return nil
	})
}

// pruneChunk is Prune of one chunk. Identical blocks from the offset filled on stay, because Fill may
// have copied them up on this replica only.
func (m *Merger) pruneChunk(index, filled uint32) error {
	d := m.Disk
	if d.IsSuspect(m.upper(index)) || d.IsSuspect(m.lower(index)) {
		return nil
	}
	var covered []Region
	err := d.eachPair(m.upper(index), func(off uint32, lower, upper blockRecord) {
		stored := lower.state == Data || lower.state == Lost
		// After a write to the start of a file's last block, only the lower record has the file's end.
		replaced := upper.state == Zero || upper.state == Data && (off < filled || upper.sum != lower.sum) && upper.used >= lower.used
		if stored && replaced {
			covered = addRegion(covered, off, block)
		}
	})
	if err != nil || len(covered) == 0 {
		return err
	}
	if err := m.checkLower(index); err != nil {
		return err
	}
	if err := d.syncOne(m.Group, m.Upper); err != nil {
		return err
	}
	return m.free(m.lower(index), covered)
}

// free makes whole blocks of a chunk absent. It syncs the records before it punches the holes, so a
// power loss cannot leave a record without its data.
func (m *Merger) free(k Key, ranges []Region) error {
	d, origin := m.Disk, m.datedOrigin(k)
	forget := func(c *chunk, r Region) error {
		e, err := d.editRecords(c, r.Off, r.Len, m.Epoch)
		if err != nil {
			return err
		}
		defer e.s.put()
		if err := d.prepare(e, c.hdr.size, &origin); err != nil {
			return err
		}
		for b := e.b0; b < e.b1; b++ {
			e.set(b, Absent, 0)
		}
		d.sound(k, e.b0, e.b1)
		return d.commit(e)
	}
	c, err := d.lockForWrite(k)
	if err != nil {
		return err
	}
	defer d.unlock(c)
	if c.state.Load() != opened {
		return nil
	}
	for _, r := range ranges {
		if err := forget(c, r); err != nil {
			return err
		}
	}
	if err := c.f.Sync(); err != nil {
		return d.lose(err)
	}
	d.catalog.updateDigests(c)
	if err := d.punch(c, ranges); err != nil {
		return err
	}
	if err := c.f.Sync(); err != nil { // some file systems free blocks only at a commit
		return d.lose(err)
	}
	return nil
}
