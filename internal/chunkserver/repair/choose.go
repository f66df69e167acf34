// Package repair restores the damaged blocks of one replica from any copy that is provably right.
// Choose makes every such decision, and a Repairer collects the copies and stores the result.
// See docs/internals/protocol/repair.md.
package repair

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Copy is what a replica has at the position of a damaged block.
type Copy struct {
	wire.Block
	Disk       ashlar.DiskID
	InSync     bool
	LastInSync ashlar.Epoch
	// MissedNoSync says that the replica stayed in sync until the damaged one lost power, or has synced the
	// group since the block last changed.
	MissedNoSync bool
	// Proven says that the copy matches a content digest of the damaged replica, or is its own lower block.
	Proven bool
	// Place says which layer the copy is in.
	Place Place
	// OtherFile says that the header of the copy names another file. A clone can explain that.
	OtherFile bool
	// Newer says that the copy is in an upper layer, where it replaces the bytes that the damaged block has.
	Newer bool
	// Truncated says that the copy is the result of a recorded truncation, which the damaged replica may still make.
	Truncated bool
	// Ahead says that the replica has made a truncation or freeze that the damaged one has yet to make. So it was not rolled back.
	Ahead bool
	// NeedsProof says that the replica may have been rolled back past the block's last change, so its epoch does not count.
	NeedsProof bool
}

// Place is the layer of a Copy, as seen from the damaged block.
type Place uint8

// The places of a Copy.
const (
	SameLayer Place = iota
	// MergedLayer is a layer from which a merge has taken the chunk on one of the two replicas.
	MergedLayer
	OtherLayer
)

// Evidence is all that is known about one damaged block.
type Evidence struct {
	Own    wire.Block
	Copies []Copy
	// End is where the written data ends inside the block, or 0. A copy may have missed a truncation there.
	End uint16
	// Primary says that the damaged replica is the primary. No other may choose between versions.
	Primary bool
	// Ordered says that any write to the block in flight elsewhere is also in flight here.
	Ordered bool
	// Unapplied says that a write to the block has begun here and was never completed. Its record may lack that write.
	Unapplied bool
	// Layered says that an absent block shows a lower layer.
	Layered bool
	// HasDigest says that a content digest of the damaged replica describes the block.
	HasDigest bool
	// Final says that no more copies will be collected now. Complete says that no disk is missing either.
	Final, Complete bool
	// Salvage says that an administrator has accepted the loss of the block.
	Salvage bool
	// Overwritten says that the block has the bytes of a lower layer, which another replica has overwritten.
	Overwritten bool
}

// Verdict says why a content was chosen.
type Verdict uint8

// The verdicts of Choose.
const (
	// Unresolved means that no content is provably right. Nothing may be overwritten.
	Unresolved Verdict = iota
	// Restored is the current content, or a version that a power loss may leave.
	Restored
	// Torn is the result of an interrupted write.
	Torn
	// Ambiguous may be the result of an interrupted write, damaged or outdated. It must be reported.
	Ambiguous
)

// Choice is the content that a block is to have.
type Choice struct {
	Verdict Verdict
	State   chunkstore.State
	Data    []byte
	// Source is the index of the copy whose record describes the content, or -1 for the block's own.
	Source int
}

// Choose returns the content of a damaged block (I-15). The first rule that applies decides.
func Choose(e *Evidence) Choice {
	for _, rule := range []func() Choice{e.currentContent, e.byFingerprint, e.currentHole, e.withoutRecord, e.interrupted, e.tornElsewhere, e.onlyTornCopy, e.salvaged} {
		if c := rule(); c.Verdict != Unresolved {
			c.Data = truncated(c.Data, e.Own.Keep)
			return c
		}
	}
	return Choice{Source: -1}
}

// current reports whether a copy's replica has missed no acknowledged change of the block.
func (e *Evidence) current(c *Copy) bool {
	switch {
	case c.Place != SameLayer, c.Is(wire.BlockUnlisted) && !c.Proven:
		return false
	case c.Proven:
		return true
	case c.InSync && !c.Is(wire.BlockSuspect):
		// A write in flight on one of the two replicas may not have reached the other (I-15).
		return e.Ordered || !c.Is(wire.BlockInFlight) && !e.Own.Is(wire.BlockInFlight)
	case !e.Primary || e.Own.Since == 0 || c.LastInSync < e.Own.Since || c.NeedsProof:
		return false
	}
	// The Since of a torn block is the epoch of the power loss.
	return !c.Is(wire.BlockSuspect) || c.MissedNoSync || e.Own.Is(wire.BlockTorn)
}

// overrules reports whether a copy counts for more than the block's own record. A replica that is not
// in sync may have been rolled back, so it contradicts a reliable record only if it is provably newer.
func (e *Evidence) overrules(c *Copy) bool {
	reliable := e.Own.Is(wire.BlockKnown) && !e.Own.Is(wire.BlockTorn|wire.BlockInterrupted) && e.Own.Keep == 0
	newer := c.Ahead || e.Unapplied && c.Is(wire.BlockInFlight) && !c.Is(wire.BlockUnverified)
	return e.current(c) && (c.InSync || !reliable || e.sameBytes(c) || c.State == chunkstore.Data && (newer || chunkstore.Matches(e.Own.Fingerprint, c.Data)))
}

// sameBytes reports whether another disk has independently stored the bytes that this one has.
func (e *Evidence) sameBytes(c *Copy) bool {
	return c.Place == SameLayer && !c.Is(wire.BlockRecorded) && len(c.Data) > 0 && bytes.Equal(c.Data, e.Own.Data)
}

// first returns the first copy that meets a condition.
func (e *Evidence) first(ok func(*Copy) bool) Choice {
	for i := range e.Copies {
		switch c := &e.Copies[i]; {
		case !ok(c):
		case c.State == chunkstore.Absent: // its bytes are leftovers
			return Choice{Restored, c.State, nil, i}
		default:
			return Choice{Restored, c.State, c.Data, i}
		}
	}
	return Choice{}
}

func (e *Evidence) currentContent() Choice {
	return e.first(func(c *Copy) bool {
		return (c.State == chunkstore.Data || c.State == chunkstore.Zero) && e.overrules(c)
	})
}

// currentHole does not apply to a truncated block, because the lower layer would show its old end.
func (e *Evidence) currentHole() Choice {
	return e.first(func(c *Copy) bool {
		return c.State == chunkstore.Absent && !(e.Layered && e.Own.Keep != 0) && e.overrules(c)
	})
}

// byFingerprint looks for bytes that match the block's own record, or that of a current replica.
func (e *Evidence) byFingerprint() Choice {
	if e.Own.Is(wire.BlockTorn) && !e.Primary {
		return Choice{}
	}
	if p := e.matching(&e.Own); p != nil {
		return Choice{Restored, chunkstore.Data, p, -1}
	}
	for i := range e.Copies {
		if c := &e.Copies[i]; e.overrules(c) && (e.Primary || !c.Is(wire.BlockTorn)) {
			if p := e.matching(&c.Block); p != nil {
				return Choice{Restored, chunkstore.Data, p, i}
			}
		}
	}
	return Choice{}
}

// record returns the block's own record. If that has no fingerprint, it prefers a current replica's.
func (e *Evidence) record() *wire.Block {
	for i := range e.Copies {
		if c := &e.Copies[i]; unknown(e.Own) && c.Is(wire.BlockKnown) && e.current(c) {
			return &c.Block
		}
	}
	return &e.Own
}

// matching returns the bytes with the fingerprint of a damaged block, unless different bytes have it too.
func (e *Evidence) matching(b *wire.Block) []byte {
	if !b.Is(wire.BlockKnown) {
		return nil
	}
	var similar, others [][]byte
	for _, c := range append(slices.Clip(e.Copies), Copy{Block: e.Own}) {
		if b.Hash != 0 && e.End != 0 && !chunkstore.Matches(b.Fingerprint, c.Data) && b.Keep == 0 {
			c.Data = truncated(c.Data, e.End)
		}
		switch p := truncated(c.Data, b.Keep); {
		case !chunkstore.Matches(b.Fingerprint, c.Data) && !chunkstore.Matches(b.Fingerprint, p):
		case b.Hash == 0 && c.Is(wire.BlockUnproven): // another layer's version may have the same CRC-32C
		case (b.Hash != 0 || c.Place != OtherLayer) && differsInOneSector(c.Data, b.Data):
			similar = append(similar, p)
		case e.identifies(b, &c):
			others = append(others, p)
		}
	}
	if len(similar) == 0 {
		similar = others
	}
	if similar = slices.CompactFunc(similar, bytes.Equal); len(similar) != 1 {
		return nil
	}
	return similar[0]
}

// identifies reports whether a fingerprint is enough to recognize a copy that the damaged bytes do not confirm.
func (e *Evidence) identifies(b *wire.Block, c *Copy) bool {
	switch {
	case b.Sum == chunkstore.SelfChecked: // only the hash counts, and it is too short to tell many files apart
		return b.Hash != 0 && !c.OtherFile || c.State == chunkstore.Data && e.current(c)
	case b.Hash != 0 || c.Place == SameLayer:
		return true
	case c.Place == OtherLayer:
		return false
	}
	// If the copy's replica has lost the block too, its other layers have only other versions.
	return !slices.ContainsFunc(e.Copies, func(o Copy) bool { return o.Disk == c.Disk && o.Is(wire.BlockKnown) && o.Sum == b.Sum })
}

// differsInOneSector reports whether at most one bad sector separates two blocks. Versions of a block
// with a checksum of its own nearly always differ in more: in the changed bytes and in that checksum.
func differsInOneSector(a, b []byte) bool {
	differing := 0
	for at := 0; at < len(a) && len(a) == len(b); at += sector {
		if !bytes.Equal(a[at:at+sector], b[at:at+sector]) {
			differing++
		}
	}
	return len(a) == len(b) && differing <= 1
}

// withoutRecord keeps the bytes under a damaged record if another replica confirms them. A change that
// the other replica missed would have changed the bytes here. But a bad sector or a lost write leaves zeros
// too. So zeros need a Proven copy if there is a digest, and otherwise a hole in the file (I-15).
func (e *Evidence) withoutRecord() Choice {
	if e.Own.Is(wire.BlockUnwritten) {
		return Choice{Restored, chunkstore.Absent, nil, -1}
	}
	if !e.Own.Is(wire.BlockBadRecord) || !e.Primary || isZeros(e.Own.Data) && (e.HasDigest || !e.Own.Is(wire.BlockUnallocated)) {
		return Choice{}
	}
	c := e.first(func(c *Copy) bool {
		if isZeros(e.Own.Data) && (c.State != chunkstore.Data || e.Layered) { // they may be a hole
			return !e.Layered && e.confirmsHole(c)
		}
		if e.sameBytes(c) && mayHaveLostSector(&c.Block) { // both disks may have lost the same one
			return false
		}
		cut := *c // a truncation may have zeroed the end of the bytes here
		cut.Data = truncated(c.Data, e.Own.Keep)
		return e.sameBytes(c) || e.sameBytes(&cut) || c.Place == SameLayer && c.Is(wire.BlockKnown) && c.Hash != 0 && chunkstore.Matches(c.Fingerprint, e.Own.Data)
	})
	switch {
	case c.State != chunkstore.Lost:
	case isZeros(e.Own.Data):
		c.State, c.Data = chunkstore.Absent, nil
	default:
		c.State, c.Data = chunkstore.Data, e.Own.Data
	}
	return c
}

// mayHaveLostSector reports whether the bytes of a damaged block contradict its reliable fingerprint, or have
// a sector of zeros that no fingerprint confirms.
func mayHaveLostSector(b *wire.Block) bool {
	if b.Is(wire.BlockKnown) {
		return !chunkstore.Matches(b.Fingerprint, b.Data) && (!b.Is(wire.BlockTorn|wire.BlockInterrupted) || hasZeroSector(b.Data))
	}
	return b.State == chunkstore.Lost && hasZeroSector(b.Data)
}

// hasZeroSector reports whether a sector of p is all zeros. The last sector may be incomplete.
func hasZeroSector(p []byte) bool {
	for s := range slices.Chunk(p, sector) {
		if bytes.Equal(s, zeros[:len(s)]) {
			return true
		}
	}
	return false
}

// confirmsHole reports whether a copy without valid data confirms a hole in this replica's file. If its record is
// damaged too, it needs a hole in its own file. A recorded block's hole may have been copied from here (I-15).
func (e *Evidence) confirmsHole(c *Copy) bool {
	if c.State == chunkstore.Lost {
		return c.Is(wire.BlockUnallocated) && !c.Is(wire.BlockRecorded) && e.current(c)
	}
	return c.Place == SameLayer && !c.Is(wire.BlockUnlisted)
}

// interrupted accepts the bytes that an interrupted write has left (I-8).
func (e *Evidence) interrupted() Choice {
	own, c := &e.Own, Choice{Torn, chunkstore.Data, e.Own.Data, -1}
	switch {
	case !e.Primary || !e.Final || len(own.Data) == 0 || !own.Is(wire.BlockKnown|wire.BlockBadRecord):
		return Choice{}
	case own.Is(wire.BlockInterrupted):
	case !own.Is(wire.BlockTorn) || !e.Complete:
		return Choice{}
	// Two disks do not rot alike, but both can lose a sector and return zeros.
	case hasZeroSector(own.Data[:cmp.Or(own.Keep, e.End, block)]) || e.first(func(c *Copy) bool { return e.current(c) && e.sameBytes(c) }).Verdict == Unresolved:
		c.Verdict = Ambiguous
	}
	// The part that was not written must show the lower layer, so the whole write is undone.
	if own.Keep == 0 && (own.Is(wire.BlockFresh) || own.Is(wire.BlockBadRecord) && e.Layered && isZeros(own.Data)) {
		c.State, c.Data = chunkstore.Absent, nil
	}
	return c
}

// tornCopy returns the index of an in-sync replica that has the torn bytes of an unresolved block, or -1.
// This replica has kept other bytes when it received the block.
func (e *Evidence) tornCopy() int {
	if !e.Primary || !e.Own.Is(wire.BlockRecorded) || e.Own.Is(wire.BlockTorn) {
		return -1
	}
	return slices.IndexFunc(e.Copies, func(c Copy) bool {
		return c.InSync && c.Place == SameLayer && c.Is(wire.BlockTorn) && c.Is(wire.BlockRecorded) && !c.Is(wire.BlockInFlight) &&
			c.Fingerprint == e.Own.Fingerprint && c.Keep == e.Own.Keep
	})
}

// tornElsewhere chooses as that replica would as the primary, so that the block needs no salvage.
func (e *Evidence) tornElsewhere() Choice {
	i := e.tornCopy()
	if i < 0 {
		return Choice{}
	}
	theirs := *e
	theirs.Copies, theirs.Salvage = slices.Clone(e.Copies), false
	theirs.Own, theirs.Copies[i].Block = e.Copies[i].Block, e.Own
	return Choose(&theirs)
}

// onlyTornCopy accepts a current replica's torn block if a power loss has left neither a record nor other bytes here.
// The block must supersede the bytes of all other replicas, as in a resynchronization (I-16).
func (e *Evidence) onlyTornCopy() Choice {
	if !e.Own.Is(wire.BlockTorn) || e.Own.Is(wire.BlockKnown|wire.BlockBadRecord|wire.BlockReadError) || e.Own.Keep != 0 || !e.Complete {
		return Choice{}
	}
	for i, c := range e.Copies {
		if !e.current(&c) || !c.Is(wire.BlockTorn) || c.Keep != 0 || hasBytes(&e.Own) && !bytes.Equal(c.Data, e.Own.Data) {
			continue
		}
		contradicts := func(o Copy) bool {
			return o.Place == SameLayer && o.State != chunkstore.Absent && hasBytes(&o.Block) && !chunkstore.Supersedes(&c.Block, o.Data)
		}
		if slices.ContainsFunc(e.Copies, contradicts) {
			continue
		}
		theirs := *e
		theirs.Own = c.Block
		if chosen := theirs.interrupted(); chosen.Verdict != Unresolved {
			return Choice{Ambiguous, chosen.State, chosen.Data, i}
		}
	}
	return Choice{}
}

// salvaged takes the newest remains of a block that is recorded as unresolved. Zeros under a lost
// record are no remains, because a missing file leaves them too.
func (e *Evidence) salvaged() Choice {
	if !e.Salvage || !e.Primary || !e.Complete || !e.Own.Is(wire.BlockRecorded) {
		return Choice{}
	}
	hasRemains := func(b *wire.Block) bool { return hasBytes(b) && !(e.Overwritten && bytes.Equal(b.Data, e.Own.Data)) }
	best := Choice{Ambiguous, chunkstore.Data, e.Own.Data, -1}
	// A copy that ends exactly at the truncation has very likely made it, which needs an intact block.
	if i := slices.IndexFunc(e.Copies, func(c Copy) bool { return c.Place == SameLayer && endsAt(c.Data, e.Own.Keep) }); i >= 0 && !endsAt(e.Own.Data, e.Own.Keep) {
		return Choice{Ambiguous, chunkstore.Data, e.Copies[i].Data, i}
	}
	unproven := func(c Copy) bool {
		return c.Is(wire.BlockUnproven) && c.Place == SameLayer && (c.InSync || c.LastInSync >= e.Own.Since) && hasRemains(&c.Block) &&
			(unknown(e.Own) || chunkstore.Matches(e.Own.Fingerprint, c.Data))
	}
	if i := slices.IndexFunc(e.Copies, unproven); i >= 0 && !e.Own.Is(wire.BlockUnproven) && !endsAt(e.Own.Data, e.Own.Keep) {
		return Choice{Ambiguous, chunkstore.Data, e.Copies[i].Data, i}
	}
	// The block may have been overwritten since it was encoded, so any replica's own bytes are better than a stripe's.
	fromStripe := func(b *wire.Block) bool { return b.Is(wire.BlockCold) && unknown(*b) }
	better := func(c Copy) bool {
		return c.Place == SameLayer && c.LastInSync != 0 && hasRemains(&c.Block) && !fromStripe(&c.Block)
	}
	hasBetter := slices.ContainsFunc(e.Copies, better)
	if hasRemains(&e.Own) && !(fromStripe(&e.Own) && hasBetter) {
		return best
	}
	best.State, best.Data = chunkstore.Absent, nil
	for i := range e.Copies {
		c := &e.Copies[i]
		usable := (c.Place == SameLayer || c.Newer) && (c.State != chunkstore.Lost || hasRemains(&c.Block)) && !(fromStripe(&c.Block) && hasBetter)
		if usable && (best.Source < 0 || c.LastInSync > e.Copies[best.Source].LastInSync || c.Newer && c.LastInSync == e.Copies[best.Source].LastInSync) {
			best.State, best.Data, best.Source = c.State, c.Data, i
		}
	}
	switch {
	case best.State == chunkstore.Lost:
		best.State = chunkstore.Data
	case best.State == chunkstore.Absent && e.Own.Keep != 0: // the lower layer would show the truncated end
		best.State, best.Data = chunkstore.Zero, nil
	case best.State == chunkstore.Absent:
		best.Data = nil
	}
	return best
}

// mayBeCurrent reports whether a copy that Choose has not taken may still have the block's content (I-16).
// A resynchronization records such a copy as unresolved too, but leaves its bytes.
func (e *Evidence) mayBeCurrent(c *Copy) bool {
	switch {
	case c.Newer, c.Truncated:
		return true
	case c.ReadFailed(): // the error may pass
		return c.Place == SameLayer || e.Own.Is(wire.BlockKnown)
	case c.Place != SameLayer, e.Own.Is(wire.BlockKnown) && e.Own.Keep == 0:
		return false
	}
	return c.State == chunkstore.Data || c.State == chunkstore.Lost && len(c.Data) > 0 && !isZeros(c.Data) && !bytes.Equal(c.Data, e.Own.Data)
}

const sector = 512

var zeros [ashlar.BlockSize]byte

func isZeros(p []byte) bool { return bytes.Equal(p, zeros[:]) }

func hasBytes(b *wire.Block) bool { return len(b.Data) > 0 && !isZeros(b.Data) }

// endsAt reports whether a block has n bytes of data, followed only by zeros. It is false if n is 0.
func endsAt(p []byte, n uint16) bool { return n != 0 && len(bytes.TrimRight(p, "\x00")) == int(n) }

// truncated returns a block with zeros from keep on. keep 0 leaves it whole.
func truncated(p []byte, keep uint16) []byte {
	if keep == 0 || len(p) == 0 {
		return p
	}
	return slices.Concat(p[:keep], zeros[keep:])
}
