package chunkstore

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// stripeRow is the part of a row that describes a chunk's reference. It names a stripe durably before any record needs
// that stripe, and until none does. So the catalog can prove that a stripe is unused (I-18).
type stripeRow struct {
	id wire.StripeID
	// former is another stripe that the file may still name.
	former wire.StripeID
	// cold counts the cold blocks. A crash can leave it inexact until the next survey.
	cold uint16
	// unfinished says that Release must be repeated, to complete the file's reference and to free the space.
	unfinished bool
}

func (s *stripeRow) fields(c *wire.Codec) {
	s.id.Fields(c)
	wire.U16(c, &s.cold)
	if wire.Bool(c, &s.unfinished); s.unfinished {
		s.former.Fields(c)
	}
}

// stripeOf returns a chunk's stripeRow. known is false if only the file can show that there is no reference.
func (v *catalog) stripeOf(k Key) (s stripeRow, known bool) {
	e, _ := v.lock(k) // the caller's next step reports a failed disk
	defer v.unlock(e)
	if !e.listed() {
		return s, false
	}
	return e.stripe, !e.partial && !e.unread
}

// modifiedAt returns the time of a chunk's last write, in seconds since 1970.
func (v *catalog) modifiedAt(k Key) uint64 {
	e, _ := v.lock(k) // the caller's next step reports a failed disk
	defer v.unlock(e)
	if !e.listed() {
		return 0
	}
	return e.modified
}

// setStripe changes an entry's stripeRow. v.mu must be held.
func (v *catalog) setStripe(e *entry, s stripeRow) {
	if e.isLive() && e.stripe != s {
		v.setColdBlocks(e, int(s.cold))
		e.stripe = s
		v.noteUse(s)
		v.enqueue(e)
	}
}

// setColdBlocks changes the count of a live entry. The next sync logs it. v.mu must be held.
func (v *catalog) setColdBlocks(e *entry, n int) {
	v.count(e.key.dir(), sums{cold: uint64(n) - uint64(e.stripe.cold)})
	e.stripe.cold = uint16(n)
}

// beginReference durably names a stripe in a row. inFile is the stripe that the chunk file names until then.
func (v *catalog) beginReference(e *entry, id, inFile wire.StripeID) error {
	v.mu.Lock()
	next := stripeRow{id: id, former: inFile, cold: e.stripe.cold, unfinished: true}
	if inFile == id || inFile.IsZero() {
		next.former = e.stripe.former
	}
	v.setStripe(e, next)
	v.mu.Unlock()
	return v.syncProofs()
}

// markUnfinished notes that a chunk needs another Release.
func (v *catalog) markUnfinished(e *entry) {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := e.stripe
	s.unfinished = true
	v.setStripe(e, s)
}

// endReference notes that a chunk file durably has the reference id, or none, and has freed the space of its cold blocks.
func (v *catalog) endReference(e *entry, id wire.StripeID, cold int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.setStripe(e, stripeRow{id: id, cold: uint16(cold)})
}

// surveyedStripe takes the reference and the number of cold blocks that a survey has found.
func (v *catalog) surveyedStripe(e *entry, ref *reference, cold int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := e.stripe
	if s.cold = uint16(cold); s.id != ref.inFile {
		s.id, s.former, s.unfinished = ref.ID, ref.inFile, true
	}
	v.setStripe(e, s)
}

// ChunkUsage is what the catalog knows about the location of a chunk's data.
type ChunkUsage struct {
	wire.ChunkStripe
	// Bytes is the size of all data, including the cold blocks.
	Bytes    uint64
	Modified time.Time // of the last write
}

// ListUsage returns up to limit chunks of a group from one on. It first opens those whose rows a crash has left incomplete.
func ListUsage(d *Disk, g ashlar.PGID, from wire.ChunkKey, limit int) ([]ChunkUsage, error) {
	rows, err := d.catalog.surveyedRows(g, from, limit)
	out := make([]ChunkUsage, len(rows))
	for i, r := range rows {
		out[i] = ChunkUsage{
			ChunkStripe: wire.ChunkStripe{Chunk: r.ChunkKey, Stripe: r.stripe.id, ColdBlocks: uint32(r.stripe.cold), Unfinished: r.stripe.unfinished},
			Bytes:       r.blocks * block, Modified: time.Unix(int64(r.modified), 0),
		}
	}
	return out, err
}

const catalogRebuilding = "its catalog is being rebuilt"

func referencesUnknown(d *Disk, why string) error {
	return ashlar.E("list stripe references", ashlar.NotReady, d.dir, errors.New(why))
}

// checkReferencesKnown fails if damage or a crash could hide a reference of a group from the catalog.
func checkReferencesKnown(d *Disk, g ashlar.PGID) error {
	switch {
	case d.Unverified(g) || len(d.Suspect(g)) > 0:
		return referencesUnknown(d, "the replica has chunks that are not verified after a crash")
	case d.InventoryRebuilt(g):
		return referencesUnknown(d, "its rebuilt catalog has not been compared with another replica")
	case len(d.Incomplete(g)) > 0 || d.unresolved.Count(g) > 0 || len(d.unresolved.Pending(g)) > 0:
		return referencesUnknown(d, "the replica has damaged chunks")
	}
	return nil
}

// surveyedRows is scan for a complete catalog. A row stays unsure only if its chunk is damaged.
func (v *catalog) surveyedRows(g ashlar.PGID, from wire.ChunkKey, limit int) ([]namedRow, error) {
	d, drops := v.d, v.drops.Load()
	if t, known := d.Totals(g); !known || t.Partial {
		return nil, referencesUnknown(d, catalogRebuilding)
	}
	rows, err := v.scan(g, from, math.MaxUint64, limit)
	for i := 0; i < len(rows) && err == nil; i++ {
		r := &rows[i]
		if !r.unsure {
			continue
		}
		k := Key{g, r.Layer, r.Index}
		_, exists, _ := d.Info(k) // surveys it
		var known bool
		r.stripe, known = v.stripeOf(k)
		r.unsure, err = exists && !known && !r.stripe.coversFile(d, k), d.Failed()
	}
	if err == nil && v.drops.Load() != drops {
		err = referencesUnknown(d, catalogRebuilding)
	}
	return rows, err
}

// coversFile reports whether a chunk's file needs no other stripe than those of its row. The row of an open
// chunk can be incomplete without damage, for example if the chunk was written into the file of an interrupted creation.
func (s *stripeRow) coversFile(d *Disk, k Key) bool {
	c, err := d.lockForWrite(k)
	if err != nil {
		return false
	}
	defer d.unlock(c)
	regs, err := c.releasableRecords(d)
	if err != nil || s.id.IsZero() && coldBlocks(regs) > 0 {
		return false
	}
	ref, err := readReference(c.f, c.hdr.size)
	return err == nil && (ref.ID.IsZero() || ref.ID == s.id || ref.ID == s.former)
}

// eachSurveyedRow calls f for all results of surveyedRows.
func (v *catalog) eachSurveyedRow(g ashlar.PGID, f func(*namedRow)) error {
	for from := (wire.ChunkKey{}); ; {
		rows, err := v.surveyedRows(g, from, scanPage)
		if err != nil {
			return err
		}
		for i := range rows {
			f(&rows[i])
			from = after(rows[i].ChunkKey)
		}
		if len(rows) < scanPage {
			return nil
		}
	}
}

// stripeSweep has the stripes for which a call of UnusedStripes has found no use yet. catalog.mu guards it.
type stripeSweep struct{ unused map[wire.StripeID]bool }

// noteUse tells the running sweeps of a row's stripes. A merge can move a reference behind their positions. v.mu must be held.
func (v *catalog) noteUse(s stripeRow) {
	for _, sweep := range v.sweeps {
		delete(sweep.unused, s.id)
		delete(sweep.unused, s.former)
	}
}

// UnusedStripes returns those of some stripes that no chunk of a group references, also after a power loss. It fails
// with NotReady if damage or a crash could hide a reference (I-11).
func UnusedStripes(d *Disk, g ashlar.PGID, ids []wire.StripeID) ([]wire.StripeID, error) {
	v, sweep := d.catalog, &stripeSweep{make(map[wire.StripeID]bool, len(ids))}
	for _, id := range ids {
		sweep.unused[id] = true
	}
	v.mu.Lock()
	v.sweeps = append(v.sweeps, sweep)
	v.mu.Unlock()
	err := v.sweep(g, sweep)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.sweeps = slices.DeleteFunc(v.sweeps, func(s *stripeSweep) bool { return s == sweep })
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id wire.StripeID) bool { return !sweep.unused[id] }), nil
}

func (v *catalog) sweep(g ashlar.PGID, sweep *stripeSweep) error {
	d := v.d
	if err := checkReferencesKnown(d, g); err != nil {
		return err
	}
	hidden := false
	err := v.eachSurveyedRow(g, func(r *namedRow) {
		hidden = hidden || r.unsure || r.stripe.cold > 0 && r.stripe.id.IsZero()
		v.mu.Lock()
		defer v.mu.Unlock()
		v.noteUse(r.stripe)
	})
	if err != nil || hidden {
		return cmp.Or(err, referencesUnknown(d, "the reference of a chunk is unreadable"))
	}
	// A power loss must not bring back a removed chunk, or a row's former reference.
	for slot := range fanout {
		if err := d.syncDir(g, uint8(slot)); err != nil {
			return err
		}
	}
	return cmp.Or(v.syncProofs(), checkReferencesKnown(d, g))
}
