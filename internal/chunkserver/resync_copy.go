package chunkserver

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// copyUnit and copyUnitMax bound how much is read and sent at a time. Writes to that range wait
	// meanwhile. A hard disk comes near its bandwidth only with large reads.
	copyUnit    = 256 << 10
	copyUnitMax = 8 << 20
	// copyTime is how long a unit should take, including the wait for bandwidth.
	copyTime = 100 * time.Millisecond
)

// chunkCopier sends a member the parts of a chunk that it lacks.
type chunkCopier struct {
	*resyncLink
	// from is the first chunk that no attempt has finished, and copied is the offset up to which it is done.
	// Earlier data stays current, because an attached member receives every write. After a new
	// attachment, the member's resumePoint has the position.
	from   wire.ChunkKey
	copied uint32
	// unit is how much of a chunk is read at a time.
	unit uint32
	// sentAsLost are the chunks that were sent as unreadable, because no replica has their header.
	sentAsLost []chunkstore.Key
	damage     damageWait
	// coldAsData is the size of the ranges of the current chunk that the member has refused as references.
	coldAsData int
}

// copyChunk copies the regions that the member lacks, and the extra ranges that it had in flight.
func (c *chunkCopier) copyChunk(ck wire.ChunkKey, need *lacks, extra []chunkstore.Region) error {
	k := chunkstore.Key{Group: c.t.group, Layer: ck.Layer, Index: ck.Index}
	info, ok, err := c.t.d.store.Info(k)
	if err == nil && !ok {
		if ok, err = c.copyHeaderless(k); ok { // made since
			return c.copyChunk(ck, &lacks{behind: lack{whole: true}}, extra)
		}
	}
	if err != nil || !ok {
		return err
	}
	if c.t.d.store.IsSuspect(k) { // it could not be verified, and may lack what the member has
		need = &lacks{behind: lack{whole: true}, missing: need.missing, repeated: need.repeated}
	}
	if info.Damaged {
		lost, err := c.repairHeader(k)
		if lost {
			return c.sendUnreadable(k)
		}
		if err != nil {
			return err
		}
		if !c.t.d.store.Has(k) { // it had been removed
			return c.copyChunk(ck, need, extra)
		}
	}
	if !info.Damaged && need.nothing(info.ChangedEpoch) && len(extra) == 0 {
		return nil
	}
	regions, err := c.regions(k, need)
	if err != nil {
		return err
	}
	used, err := c.t.d.store.ChangedRegions(k, 0)
	if err != nil {
		return err
	}
	if c.from != ck {
		c.from, c.copied = ck, 0
	}
	if err := c.restamp(k, need, used); err != nil {
		return err
	}
	data, err := chunkstore.DataRegions(c.t.d.store, k)
	if err != nil {
		return err
	}
	for i, r := range appendAligned(regions, extra) {
		if i < len(regions) && r.Off < c.copied {
			done := min(c.copied-r.Off, r.Len)
			r.Off, r.Len = r.Off+done, r.Len-done
		}
		refused, err := c.copyRegion(k, r, data, i < len(regions))
		if refused && !need.repeated { // its header was damaged
			c.copied = 0
			return c.copyChunk(ck, &lacks{behind: lack{whole: true}, repeated: true}, nil)
		}
		if err != nil {
			return err
		}
	}
	return c.releaseOnMember(k)
}

// repairHeader repairs a chunk's header, and replaces it if it is a bad sector. lost says that the chunk must be
// sent as unreadable. That is the last resort, because the member then gets neither data nor proofs (I-16).
func (c *chunkCopier) repairHeader(k chunkstore.Key) (lost bool, err error) {
	r := c.repairer()
	open := func() error { _, _, err := c.t.d.store.Sums(k); return err }
	err = c.t.guarded(c.epoch, func() error {
		if chunkstore.HeaderUnreadable(open()) {
			return r.OverBadSectors(c.ctx, c.awaitReadError, open)
		}
		return r.Header(c.ctx, k)
	})
	cause := open()
	lost = errors.Is(err, ashlar.Corrupt) && !errors.Is(err, repair.ErrLeaderSilent) && chunkstore.HeaderDamaged(cause)
	return lost && c.waited(k, chunkstore.HeaderUnreadable(cause)), err
}

// restamp labels a chunk that the member does not have as changed in this epoch, unless all of it
// is to be sent anyway. Otherwise the member would keep a part of it if the copy were interrupted:
// the next attempt would find the chunk neither missing nor changed.
func (c *chunkCopier) restamp(k chunkstore.Key, need *lacks, used []chunkstore.Region) error {
	since := max(need.before.since, need.behind.since)
	if !need.missing || since == 0 {
		return nil
	}
	return c.touchUnlessNewer(k, used, since)
}

// copyRegion sends a region in units. data are the regions that count against the bandwidth. inOrder
// says that the chunk is done up to the end of each unit. refused is as in copyRange.
func (c *chunkCopier) copyRegion(k chunkstore.Key, r chunkstore.Region, data []chunkstore.Region, inOrder bool) (refused bool, err error) {
	for off, end := r.Off, r.Off+r.Len; off < end; {
		n := min(end-off, c.unit)
		if hole := min(end-off, ashlar.IOMax); n < hole && overlap(data, off, hole) == 0 {
			n = hole
		}
		if err := c.limitBacklog(); err != nil {
			return false, err
		}
		began := c.t.l.s.clk.Now()
		// Only data blocks use bandwidth. The chunk of a small file is mostly holes or zeroed blocks.
		if err := c.t.d.spend(c.ctx, c.pool, int(overlap(data, off, n))); err != nil {
			return false, err
		}
		busy := c.t.d.serving.Load() > 0
		done := c.copied
		if inOrder {
			done = off + n
		}
		if refused, err = c.copyRange(k, off, n, done); errors.Is(err, errSmallerUnit) {
			continue
		} else if err != nil {
			return refused, err
		}
		c.copied, off = done, off+n
		switch took := c.t.l.s.clk.Now().Sub(began); {
		case busy || took > 2*copyTime:
			c.unit = max(c.unit/2, copyUnit)
		case took < copyTime && n == c.unit:
			c.unit = min(c.unit*2, copyUnitMax)
		}
	}
	return false, nil
}

// sendUnreadable makes reads of a chunk fail on the member, as they do here.
func (c *chunkCopier) sendUnreadable(k chunkstore.Key) error {
	c.t.l.s.log.Error("no replica has an intact header for a chunk; the chunk is marked as damaged on the resynchronized replica", "chunk", k.String())
	m := &wire.Copy{Disk: c.member, Group: k.Group, Epoch: c.epoch, Pass: c.pass, Layer: k.Layer, Chunk: k.Index, States: []byte{chunkstore.Lost}}
	m.SetContentEpoch(c.t.d.store.ContentEpoch(k))
	err := c.call(m, nil)
	if err == nil {
		c.sentAsLost = append(c.sentAsLost, k)
	}
	return err
}

// copyHeaderless empties the member's chunk if the local file has no header. A power loss has undone the
// first write here, but the member may have kept it. made says that the chunk was written since, and must be copied.
func (c *chunkCopier) copyHeaderless(k chunkstore.Key) (made bool, err error) {
	s := span(k.Layer, k.Index, 0, ashlar.ChunkSizeMax, true)
	if err := c.t.lock(c.ctx, c.epoch, s); err != nil {
		return false, err
	}
	defer c.t.unlock(s)
	if _, made, err = c.t.d.store.Info(k); err != nil || made {
		return made, err
	}
	return false, c.call(&wire.Copy{
		Disk: c.member, Group: k.Group, Epoch: c.epoch, Pass: c.pass, Layer: k.Layer, Chunk: k.Index,
		ChunkSize: ashlar.ChunkSizeMin, Replace: true,
	}, nil)
}

// regions decides what to copy.
func (c *chunkCopier) regions(k chunkstore.Key, need *lacks) (out []chunkstore.Region, err error) {
	if need.missing {
		return c.t.d.store.ChangedRegions(k, 0)
	}
	if need.split > 0 {
		rs, err := c.lacking(k, need.before)
		if err != nil {
			return nil, err
		}
		out = chunkstore.Clip(rs, 0, need.split)
	}
	if need.split < math.MaxUint32 {
		rs, err := c.lacking(k, need.behind)
		if err != nil {
			return nil, err
		}
		out = append(out, chunkstore.Clip(rs, need.split, math.MaxUint32)...)
	}
	return out, nil
}

// lacking returns the regions of a lack. If all local regions are newer than the member's, the chunk may
// have been recreated. It is then copied completely, including absent blocks. The member does not empty
// it first, because an interrupted resync must leave the data that another primary would not resend.
func (c *chunkCopier) lacking(k chunkstore.Key, l lack) ([]chunkstore.Region, error) {
	t := c.t
	all, err := t.d.store.ChangedRegions(k, 0)
	if err != nil {
		return nil, err
	}
	if !l.whole {
		changed, err := t.d.store.ChangedRegions(k, l.since)
		if err != nil || chunkstore.Size(changed) < chunkstore.Size(all) {
			return changed, err
		}
	}
	info, ok, err := t.d.store.Info(k)
	if err != nil || !ok {
		return nil, err
	}
	return c.whole(k, info.ChunkSize, all)
}

// whole returns the regions whose copy replaces all of the member's chunk. used are the regions that
// were written here. A region that neither side has written is left out, because its copy would take
// a request, and a record in the member's file.
func (c *chunkCopier) whole(k chunkstore.Key, chunkSize uint32, used []chunkstore.Region) ([]chunkstore.Region, error) {
	if c.older || len(used) == 0 || chunkstore.Size(used) == uint64(chunkSize) {
		return []chunkstore.Region{{Len: chunkSize}}, nil
	}
	var theirs wire.WrittenRegions
	if err := c.call(&wire.GetWrittenRegions{Attempt: c.attempt(), Chunk: wire.ChunkKey{Layer: k.Layer, Index: k.Index}}, &theirs); err != nil {
		return nil, err
	}
	return chunkstore.Clip(flagged(flagRegions(theirs.Written, used)), 0, chunkSize), nil
}

// damageWait delays the copy of damaged blocks. A disk that fails all reads for a while then leaves
// few blocks unresolved.
type damageWait struct {
	// until has the end of every wait. A later attempt can meet the same damage, and must not wait again (I-17).
	until map[damagedChunk]clock.Time
	// expired says that the last wait was in vain. readable says that the disk has returned data since.
	expired, readable bool
}

// damagedChunk identifies a wait. Other damage of a chunk does not use up the wait for a read error.
type damagedChunk struct {
	key       chunkstore.Key
	readError bool
}

// waited reports whether the damage of a chunk has had time to pass. After one wait in vain, a further
// one would only delay the redundancy, unless the disk returns nothing but read errors.
func (c *chunkCopier) waited(k chunkstore.Key, readError bool) bool {
	w, now := &c.damage, c.t.l.s.clk.Now()
	until, ok := w.until[damagedChunk{k, readError}]
	if !ok {
		if until = now; !w.expired || readError && !w.readable {
			until = now.Add(c.t.l.s.cfg.patience)
		}
		if w.until == nil {
			w.until = map[damagedChunk]clock.Time{}
		}
		w.until[damagedChunk{k, readError}], w.readable = until, false
	}
	w.expired = !now.Before(until)
	return w.expired
}

// awaitReadError fails the attempt until the read error of a page has had time to pass.
func (c *chunkCopier) awaitReadError(page *chunkstore.Damage) error {
	if c.waited(page.Key, true) {
		return nil
	}
	return ashlar.E("resynchronize", ashlar.Corrupt, page.Key.String(), page)
}

// copyDamaged is the part of copyRange for a range with damage.
func (c *chunkCopier) copyDamaged(k chunkstore.Key, at chunkstore.Region, done uint32) (refused bool, err error) {
	var own *wire.Blocks
	err = c.t.guarded(c.epoch, func() (err error) { own, err = c.repairer().Read(c.ctx, k, at); return err })
	if err != nil || own.ChunkSize == 0 {
		return false, err
	}
	if chunkstore.LostIn(own) != nil && !c.waited(k, slices.ContainsFunc(own.List, func(b wire.Block) bool { return b.ReadFailed() })) {
		return false, ashlar.E("resynchronize", ashlar.Corrupt, k.String(), errors.New("no reachable replica has an intact copy of some blocks"))
	}
	if err := c.t.guarded(c.epoch, func() error { return c.repairer().KeepMergedBytes(c.ctx, k, c.member, own) }); err != nil {
		return false, err
	}
	m := &wire.StoreBlocks{Attempt: c.attempt(), Chunk: wire.ChunkKey{Layer: k.Layer, Index: k.Index}, Done: done, Blocks: *own}
	if err := repair.Send(m, func(m wire.Message) error { return c.call(m, nil) }); err != nil {
		return errors.Is(err, ashlar.Corrupt), err
	}
	for _, b := range own.List {
		c.sent(m.Chunk, len(b.Data))
	}
	return false, nil
}

// errSmallerUnit says that a large unit has damage. Damage is dealt with in the smallest units.
var errSmallerUnit = errors.New("the range must be copied in smaller units")

// copyRange sends one range as it is now, after which the chunk is complete up
// to done. refused says that the member needs all of the chunk.
func (c *chunkCopier) copyRange(k chunkstore.Key, off, n, done uint32) (refused bool, err error) {
	t := c.t
	s := span(k.Layer, k.Index, off, n, true)
	if err := t.lock(c.ctx, c.epoch, s); err != nil {
		return false, err
	}
	defer t.unlock(s)
	if chunkstore.HasStripe(t.d.store, k) {
		return c.copyCold(k, off, n, done)
	}
	return c.copyData(k, off, n, done)
}

// copyData is the part of copyRange that sends the bytes of all blocks.
func (c *chunkCopier) copyData(k chunkstore.Key, off, n, done uint32) (refused bool, err error) {
	m, err := c.t.inventory.export(k.Layer, k.Index, off, n, c.epoch)
	if err != nil && n > copyUnit && c.unit > copyUnit {
		c.unit = copyUnit
		return false, errSmallerUnit
	}
	if damage(err) != nil {
		return c.copyDamaged(k, chunkstore.Region{Off: off, Len: n}, done)
	}
	if err != nil || m.ChunkSize == 0 { // deleted meanwhile, there too
		return false, err
	}
	m.Disk, m.Pass, m.Done = c.member, c.pass, done
	for m != nil {
		var first *wire.Copy
		if first, m, err = c.split(k, m); err != nil {
			return false, err
		}
		if err := c.call(first, nil); err != nil {
			return errors.Is(err, ashlar.Corrupt), err
		}
		c.sent(wire.ChunkKey{Layer: k.Layer, Index: k.Index}, len(first.Data))
	}
	return false, nil
}

// split divides a copy into as much as one message carries, and the rest, which may be nil.
func (c *chunkCopier) split(k chunkstore.Key, m *wire.Copy) (first, rest *wire.Copy, err error) {
	const blocks = ashlar.IOMax / ashlar.BlockSize
	if len(m.States) <= blocks {
		return m, nil, nil
	}
	a, b, n := *m, *m, bytes.Count(m.States[:blocks], []byte{chunkstore.Data})
	a.States, a.Sums, a.Data = m.States[:blocks], m.Sums[:n], m.Data[:n*ashlar.BlockSize]
	b.States, b.Sums, b.Data = m.States[blocks:], m.Sums[n:], m.Data[n*ashlar.BlockSize:]
	b.Off += ashlar.IOMax
	a.Done = min(m.Done, c.copied) // only the last message completes the unit
	if a.End, err = c.t.d.store.End(k, a.Off, ashlar.IOMax); err == nil {
		b.End, err = c.t.d.store.End(k, b.Off, uint32(len(b.States))*ashlar.BlockSize)
	}
	return &a, &b, err
}

// sent notes that the member has taken data of a chunk.
func (c *chunkCopier) sent(chunk wire.ChunkKey, n int) {
	l, k := c.t.l, replicaKey{c.member, c.t.group}
	c.unsynced.add(chunk, n)
	c.damage.readable = c.damage.readable || n > 0
	l.s.synced.Add(uint64(n))
	l.silences.heard(k)
	l.estimates.copied(k, uint64(n))
}

// touchUnlessNewer labels a chunk as changed in this epoch, unless all its used regions have changed after since.
func (c *chunkCopier) touchUnlessNewer(k chunkstore.Key, used []chunkstore.Region, since ashlar.Epoch) error {
	changed, err := c.t.d.store.ChangedRegions(k, since)
	if err != nil || chunkstore.Size(changed) == chunkstore.Size(used) {
		return err
	}
	// Any in-sync replica may have to finish the resync, so each gets the label, by a copy. This replica is the last.
	touch := func() error {
		if err := c.repairer().Rewrite(c.ctx, k, used); err != nil {
			return err
		}
		return c.t.d.store.Touch(k, c.epoch, nil)
	}
	return c.withChunks([]wire.ChunkKey{{Layer: k.Layer, Index: k.Index}}, true, func() error {
		return c.t.guarded(c.epoch, func() error { return c.repairer().OverBadSectors(c.ctx, c.awaitReadError, touch) })
	})
}
