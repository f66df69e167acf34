package chunkstore

import (
	"slices"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// RecordTruncations lets the catalog store truncations. It needs wire.CapabilityTruncationRecords.
func (d *Disk) RecordTruncations() { d.catalog.truncations.Store(true) }

// LastTruncation returns the last recorded truncation of a chunk.
func (d *Disk) LastTruncation(k Key) wire.Truncation {
	e, _ := d.catalog.lock(k) // the caller's next step reports a failed disk
	defer d.catalog.unlock(e)
	if !e.isLive() || e.truncation == nil {
		return wire.Truncation{}
	}
	return *e.truncation
}

// KeptBy returns the digest of the whole blocks that a truncation has kept. ok says that the truncation
// was applied to the content that d identifies.
func (d ContentDigest) KeptBy(t wire.Truncation) (kept ContentDigest, ok bool) {
	if !d.IsCutBy(t) || t.Page != d.sum&^superseded || t.Prefix <= superseded {
		return ContentDigest{}, false
	}
	return ContentDigest{Region: Region{d.Off, t.Len/block*block - d.Off}, sum: t.Prefix}, true
}

// IsCutBy reports whether a truncation keeps a part of the digest's range, and removes the rest.
func (d ContentDigest) IsCutBy(t wire.Truncation) bool { return t.Len > d.Off && t.Len < d.Off+d.Len }

// describeTruncation returns the record for an edit that is about to be prepared. It returns nil unless
// the edit truncates a page and changes it, so a repetition keeps the first record. c.wmu must be held.
func (v *catalog) describeTruncation(e *edit) *wire.Truncation {
	c := e.c
	page, slot := metaPageOf(e.r0)
	if e.how != cut || !v.truncations.Load() || uint32(e.end) == pageData(page).Off {
		return nil
	}
	_, n, _ := pageRegions(page)
	before := make([]region, n)
	if c.state.Load() == opened { // the edit has loaded the page
		before = c.pages[page].regions.appendTo(before[:0], 0, n)
	}
	after, edge := slices.Clone(before), e.b0%perRegion
	copy(after[slot:], e.regs)
	t := &wire.Truncation{
		Len: uint32(e.end), Page: digestOf(before, true), State: before[slot].state(edge),
		Before: before[slot].dataFingerprint(edge), After: after[slot].dataFingerprint(edge),
	}
	if t.Before == t.After && t.Page == digestOf(after, true) {
		return nil
	}
	for _, d := range v.d.ContentDigests(c.key) { // the other replicas probably use the same hash function
		if d.IsCutBy(*t) && hasDigest(before, d.sum) {
			t.Page = d.sum
		}
	}
	for i := edge; i < perRegion; i++ {
		before[slot].set(i, Absent, 0)
	}
	t.Prefix = digestOf(before[:slot+1], true)
	return t
}

// describeZeroedTail is describeTruncation for the unverified bytes p under a lost record. A digest or another
// replica's fingerprint can then still identify them (I-16).
func (v *catalog) describeZeroedTail(e *edit, p []byte) *wire.Truncation {
	if !v.truncations.Load() {
		return nil
	}
	before, after := FingerprintOf(p), slices.Clone(p)
	if last := v.d.LastTruncation(e.c.key); last.State == Lost && last.After == before {
		before = last.Before
	} else if last.Len != 0 { // the unresolved blocks may need that record
		return nil
	}
	clear(after[e.end%block:])
	return &wire.Truncation{Len: uint32(e.end), State: Lost, Before: before, After: FingerprintOf(after)}
}

func (r *region) dataFingerprint(i int) wire.Fingerprint {
	if r.state(i) != Data {
		return wire.Fingerprint{}
	}
	return wire.Fingerprint{Sum: r.sums[i], Hash: r.hashes[i]}
}

// recordTruncation makes t durable, unless it is nil. That must precede the truncation, which destroys
// bytes that the fingerprints and digests of the other replicas still cover (I-16). c.wmu must be held.
func (v *catalog) recordTruncation(c *chunk, t *wire.Truncation) error {
	if t == nil {
		return nil
	}
	v.mu.Lock()
	if e := c.entry; e.isLive() {
		e.truncation = t
		v.enqueue(e)
	}
	v.mu.Unlock()
	return v.sync()
}
