package chunkstore

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// recordDigests durably stores the missing digests of the upper chunks in [from, to). If such a chunk loses
// its records after its copy, only a digest tells that copy from the snapshot's version (I-16).
func (m *Merger) recordDigests(from, to wire.LayerOffset) error {
	v := m.Disk.catalog
	if !v.digesting.Load() {
		return nil
	}
	changed := false
	err := m.EachChunk(from, to, func(index uint32, part Region) error {
		k := m.upper(index)
		before := StoredDigests(m.Disk, k)
		err := addDigests(m.Disk, k, part, before)
		changed = changed || !slices.Equal(before, StoredDigests(m.Disk, k))
		return err
	})
	if changed { // also after an error, because a repetition finds these digests unchanged
		return cmp.Or(v.sync(), err)
	}
	return err
}

// addDigests computes the digests that stored lacks for the written pages in a part of a frozen chunk.
func addDigests(d *Disk, k Key, part Region, stored []uint64) error {
	c, err := d.lockForWrite(k)
	if err != nil {
		return err
	}
	defer d.unlock(c)
	if c.state.Load() != opened || d.IsSuspect(k) { // a suspect chunk may have lost writes (I-15)
		return nil
	}
	tallies, digests := make([]tally, c.pageCount()), make([]uint64, c.pageCount())
	for page := range digests {
		at := pageData(page)
		if page < len(stored) && stored[page] != 0 || at.Off >= part.Off+part.Len || at.Off+at.Len <= part.Off {
			continue
		}
		p, err := d.page(c, page)
		if err != nil {
			return err
		}
		if tallies[page] = p.tally(); tallies[page].written != 0 {
			digests[page] = digestOfData(d, c, at)
		}
	}
	d.catalog.restoreDigests(c, tallies, digests)
	return nil
}

// digestOfData returns the digest of a page, or 0 if a block is damaged. It reads the data, because the
// records of releases before 0.12.0 have no hashes. c.wmu must be held.
func digestOfData(d *Disk, c *chunk, page Region) uint64 {
	in := &wire.Blocks{Off: page.Off, List: make([]wire.Block, page.Len/block)}
	c.inspect(d, in)
	regs := make([]region, len(in.List)/perRegion)
	for i, b := range in.List {
		r := &regs[i/perRegion]
		if r.set(i%perRegion, b.State, b.Sum); b.State == Data {
			r.hashes[i%perRegion] = hashOf(b.Data)
		}
	}
	return digestOf(regs, d.catalog.fastDigests.Load())
}
