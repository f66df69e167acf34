package repair

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file compares a chunk on the primary with the other replicas.

// Comparison says how another replica's chunk differs.
type Comparison struct {
	Origin wire.Origin // in its header
	header bool        // its header is damaged
	// lacksUnresolved says that it lacks the chunk, and must get the blocks that are unresolved here.
	lacksUnresolved bool
	blocks          []difference
	// unanswered is the rest of the chunk if the replica has failed in the middle of its answer.
	unanswered chunkstore.Region
}

// difference is the condition of one block on the other replica.
type difference uint8

const (
	same difference = iota
	// damaged is a block that fails its checksum there.
	damaged
	// unfinished is a block that an interrupted deletion or merge explains. It is no sign of a bad disk.
	unfinished
	diverged
	// merged is a block that is absent here, and that the other replica has copied from the lower layer.
	merged
	// unmerged is the reverse. The other replica gets the block too, but is not damaged.
	unmerged
)

// Equal reports whether nothing differs.
func (c *Comparison) Equal() bool {
	return !c.header && c.ranges(damaged, unfinished, diverged, unmerged) == nil
}

func (c *Comparison) ranges(kinds ...difference) []chunkstore.Region {
	return where(0, len(c.blocks), func(i int) bool { return slices.Contains(kinds, c.blocks[i]) })
}

// Compare has a replica verify a chunk, and compares its records with those here. It ignores the
// blocks that are unresolved here, unless the replica lacks the chunk.
func (r *Repairer) Compare(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID) (*Comparison, error) {
	var err error
	var rep wire.ChunkSumsReply
	q := &wire.ChunkSums{Disk: disk, Group: k.Group, Layer: k.Layer, Chunk: k.Index}
	if p := r.peer(disk); p.Replaced {
		if err := r.ask(ctx, p, q, &rep); err != nil { // a rescue would skip the chunk after Corrupt, and the replica would be deleted
			return nil, ashlar.E("compare chunks", ashlar.NotReady, k.String(), err)
		}
	} else {
		q.Epoch = r.Epoch
		err = r.Cluster.Call(ctx, disk, q, &rep)
	}
	if err != nil || rep.Header {
		return &Comparison{header: true}, err
	}
	return r.compareSums(ctx, k, disk, &rep)
}

// compareForRepair is Compare for a repair. One unreadable page of records fails a replica's ChunkSums,
// so it is then asked for the blocks themselves (I-16). An error may come with a partial result.
func (r *Repairer) compareForRepair(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID) (*Comparison, error) {
	if c, err := r.Compare(ctx, k, disk); c == nil || ashlar.KindOf(err) != ashlar.Corrupt {
		return c, err
	}
	var rep wire.ChunkSumsReply
	for off, size := uint32(0), uint32(ashlar.ChunkSizeMax); off < size; off += ashlar.IOMax {
		theirs, err := r.mustRead(ctx, disk, k, chunkstore.Region{Off: off, Len: ashlar.IOMax}, 0)
		if err != nil {
			c, _ := r.compareSums(ctx, k, disk, &rep) // the first error is returned
			if c != nil {
				c.unanswered = chunkstore.Region{Off: off, Len: size - off}
			}
			return c, err
		}
		for _, b := range theirs.List {
			rep.States, rep.Sums = append(rep.States, b.State), append(rep.Sums, b.Sum)
		}
		size = min(size, theirs.ChunkSize)
	}
	return r.compareSums(ctx, k, disk, &rep)
}

// compareWithHeader is compareForRepair that has the replica repair a damaged header, which may hide the last copy (I-16).
func (r *Repairer) compareWithHeader(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID) (*Comparison, error) {
	c, err := r.compareForRepair(ctx, k, disk)
	if p := r.peer(disk); err != nil || !c.header || p.inSync() { // AllReplicas repairs the headers of in-sync replicas
		return c, err
	}
	if err := r.SourceHeader(ctx, k, disk); err != nil {
		return nil, err
	}
	return r.compareForRepair(ctx, k, disk)
}

// SourceHeader has a replica repair the header of a chunk. It fails with NotReady if a later attempt may still
// reveal data. The replica remains a source for other chunks.
func (r *Repairer) SourceHeader(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID) error {
	p := r.peer(disk)
	q := r.request(p, k, chunkstore.Region{})
	q.ChunkSize = ashlar.ChunkSizeMax // any size requests the repair
	err := r.ask(ctx, p, q, new(wire.Blocks))
	if err == nil || errors.Is(err, ashlar.Unsupported) {
		return nil
	}
	if ashlar.KindOf(err) == ashlar.Corrupt { // the replica has answered
		delete(r.silent, disk)
	}
	return ashlar.E("compare chunks", ashlar.NotReady, k.String(), err)
}

func (r *Repairer) compareSums(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, rep *wire.ChunkSumsReply) (*Comparison, error) {
	states, sums, err := chunkstore.ReadableSums(r.Store, k)
	if err != nil {
		return nil, err
	}
	at := func(states []byte, sums []uint32, i int) (state byte, sum uint32) {
		if i < len(states) {
			state = states[i]
		}
		if i < len(sums) && state == chunkstore.Data {
			sum = sums[i]
		}
		return state, sum
	}
	stack, _ := r.Store.Stacked(k.Group, k.Layer)
	// After a rebuild, the replica may lack a chunk that was rescued here, and would serve zeros (I-15).
	valid := func(s byte) bool { return s == chunkstore.Data || s == chunkstore.Zero }
	recreated := len(rep.States) == 0 && (slices.ContainsFunc(states, valid) || chunkstore.LastRebuild(r.Store, k.Group) != 0)
	c := &Comparison{Origin: rep.Origin, blocks: make([]difference, max(len(states), len(rep.States)))}
	for i := range c.blocks {
		own, ownSum := at(states, sums, i)
		switch state, sum := at(rep.States, rep.Sums, i); {
		case own == chunkstore.Lost && recreated:
			c.blocks[i], c.lacksUnresolved = unfinished, true // a copy of only the other blocks would make this one a hole there (I-11)
		case own == chunkstore.Lost, own == state && ownSum == sum:
		case own == chunkstore.Absent && stack.Parent != 0 && r.shows(k, i, state, sum):
			c.blocks[i] = merged
		case state == chunkstore.Lost:
			c.blocks[i] = damaged
		case state == chunkstore.Absent && stack.Parent != 0 && r.repeatsLower(k, i):
			c.blocks[i] = unmerged
		case len(rep.States) == 0 || state == chunkstore.Absent && stack.Parent != 0:
			c.blocks[i] = unfinished
		default:
			c.blocks[i] = diverged
		}
	}
	return c, r.confirmMerged(ctx, k, disk, c)
}

// confirmMerged compares the bytes of the merged blocks, because different versions can have the same CRC-32C.
func (r *Repairer) confirmMerged(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, c *Comparison) error {
	own := make([]byte, block)
	for at := range pieces(c.ranges(merged)) {
		theirs, err := r.mustRead(ctx, disk, k, at, 0)
		if err != nil {
			return err
		}
		for i, b := range theirs.List[:min(len(theirs.List), int(at.Len/block))] {
			off := at.Off + uint32(i)*block
			if b.State != chunkstore.Data {
				continue
			}
			if _, _, err := r.Store.Read(k, off, block, own); err != nil || !bytes.Equal(own, b.Data) {
				c.blocks[off/block] = diverged
			}
		}
	}
	return nil
}

// shows reports whether a block that is absent here shows the same state and checksum from a lower layer.
func (r *Repairer) shows(k chunkstore.Key, b int, state byte, sum uint32) bool {
	sums, zero, err := r.Store.Read(k, uint32(b)*block, block, make([]byte, block))
	if err != nil || zero {
		return err == nil && state == chunkstore.Zero
	}
	return state == chunkstore.Data && sums[0] == sum
}

// repeatsLower reports whether a block has the bytes that the lower layer would show in its place.
func (r *Repairer) repeatsLower(k chunkstore.Key, b int) bool {
	read := func(k chunkstore.Key) ([]byte, bool) {
		p := make([]byte, block)
		_, _, err := r.Store.Read(k, uint32(b)*block, block, p)
		return p, err == nil
	}
	below, layered := r.below(k)
	if !layered || !r.Store.Has(below) {
		return false
	}
	own, ownValid := read(k)
	lower, lowerValid := read(below)
	return ownValid && lowerValid && bytes.Equal(own, lower)
}

// AllReplicas repairs a chunk here, and then makes it equal on all in-sync replicas. The caller must be
// the primary, and must keep writes out.
func (r *Repairer) AllReplicas(ctx context.Context, k chunkstore.Key) error {
	left := r.Chunk(ctx, k)
	if left != nil && !errors.Is(left, errNoCopy) {
		return left
	}
	blank, err := r.Store.Unrecorded(k)
	if err != nil {
		return err
	}
	peers := slices.DeleteFunc(slices.Clone(r.Peers), func(p Peer) bool { return !p.inSync() })
	listed, before := r.Store.Has(k), r.Repaired
	for _, p := range peers {
		if err := r.FillHoles(ctx, k, p.Disk, blank, nil); err != nil {
			return err
		}
	}
	if listed { // an interrupted deletion leaves a chunk that only some replicas list
		r.Differed += r.Repaired - before
	}
	for _, p := range peers {
		if err := r.overwrite(ctx, k, p.Disk); err != nil {
			return err
		}
	}
	return left
}

// overwrite durably gives a replica the valid blocks that it lacks.
func (r *Repairer) overwrite(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID) error {
	c, err := r.compareForRepair(ctx, k, disk)
	if err == nil && c.header && r.absentFromStack(k) && !r.onlyBelow(k) { // the replica may need its chunk until it makes the same step (I-11)
		return nil
	}
	if err == nil && c.header { // any copy rewrites it
		r.Damaged++
		if err = r.push(ctx, k, disk, chunkstore.Region{Len: block}); err == nil {
			r.Repaired++
			r.Log.Warn("repaired a damaged chunk header", "chunk", k.String(), "replica", disk)
			c, err = r.compareForRepair(ctx, k, disk)
		}
	}
	if err == nil && c.lacksUnresolved {
		// The copy arrives in parts. Its missing parts must be unresolved, or a repair would take them for holes (I-15).
		placeholder := &wire.Copy{Disk: disk, Group: k.Group, Epoch: r.Epoch, Layer: k.Layer, Chunk: k.Index, States: []byte{chunkstore.Lost}}
		placeholder.SetContentEpoch(r.Store.ContentEpoch(k))
		err, c.blocks = r.Cluster.Call(ctx, disk, placeholder, nil), slices.Repeat([]difference{unfinished}, len(c.blocks))
	}
	if err != nil || c.Equal() {
		return err
	}
	for at := range pieces(c.ranges(damaged, unfinished, diverged)) {
		r.Log.Warn("blocks differ between replicas; overwriting them with the primary's data", "chunk", k.String(), "off", at.Off, "bytes", at.Len, "replica", disk)
		r.Damaged += uint64(at.Len / block)
		if err := r.push(ctx, k, disk, at); err != nil {
			return err
		}
		r.Repaired += uint64(at.Len / block)
	}
	for at := range pieces(c.ranges(unmerged)) {
		if err := r.push(ctx, k, disk, at); err != nil {
			return err
		}
	}
	r.Differed += chunkstore.Size(c.ranges(diverged)) / block
	if err := r.Cluster.Call(ctx, disk, &wire.ReplicaSync{Disk: disk, Address: wire.Address{Group: k.Group, Epoch: r.Epoch, Layer: k.Layer}}, nil); err != nil {
		return err
	}
	_, err = r.Compare(ctx, k, disk) // its disk then counts the damage as repaired
	return err
}

// Read returns at most ashlar.IOMax bytes of a chunk, for another replica or layer. A block in the
// result is Lost only if no reachable replica has it.
func (r *Repairer) Read(ctx context.Context, k chunkstore.Key, at chunkstore.Region) (*wire.Blocks, error) {
	var searched []chunkstore.Region
	for range attemptsMax {
		own, err := r.Store.Inspect(k, at.Off, at.Len)
		if err != nil {
			return nil, err
		}
		lost := chunkstore.LostIn(own)
		switch {
		case lost != nil && own.ChunkSize == 0:
			err = r.headerAndRecords(ctx, k)
			defer r.Cluster.Schedule(k)
		case lost == nil || slices.Equal(lost, searched):
			return own, nil
		default:
			if err, searched = r.Blocks(ctx, k, lost), nil; errors.Is(err, errNoCopy) {
				err, searched = nil, lost
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, ashlar.E("repair", ashlar.NotReady, k.String(), errors.New("the disk keeps returning damaged blocks"))
}

func (r *Repairer) peer(disk ashlar.DiskID) Peer {
	if i := slices.IndexFunc(r.Peers, func(p Peer) bool { return p.Disk == disk }); i >= 0 {
		return r.Peers[i]
	}
	return Peer{Member: ashlar.Member{Disk: disk, State: ashlar.Offline}}
}

// LastInSync returns a replica's last in-sync epoch. A release before 0.12.0 only confirms the epoch since.
func (r *Repairer) LastInSync(ctx context.Context, g ashlar.PGID, disk ashlar.DiskID, since ashlar.Epoch) (ashlar.Epoch, error) {
	k := chunkstore.Key{Group: g} // layer 0 has no chunks
	theirs, err := r.mustRead(ctx, disk, k, chunkstore.Region{Len: block}, since)
	if err != nil {
		return 0, err
	}
	return theirs.LastInSync, nil
}

// FillHoles copies a replica's blocks into holes for which no record here vouches (I-11). It
// overwrites no data. The caller keeps writes out. record, if set, first receives the holes that the replica
// has listed as written.
func (r *Repairer) FillHoles(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, holes []chunkstore.Region, record func([]chunkstore.Region) error) error {
	if len(holes) == 0 {
		return nil
	}
	c, err := r.compareWithHeader(ctx, k, disk)
	if c == nil {
		return err
	}
	kinds := []difference{diverged}
	if !r.onlyBelow(k) { // otherwise the damage would cover the lower blocks (I-16)
		kinds = append(kinds, damaged)
	}
	inHoles := func(kinds ...difference) (out []chunkstore.Region) {
		for _, d := range c.ranges(kinds...) {
			out = append(out, chunkstore.Clip(holes, d.Off, d.Off+d.Len)...)
		}
		return out
	}
	missing := inHoles(kinds...)
	listed := missing
	if !r.ReportsTorn(disk) { // its damaged blocks may be torn, and would then need a salvage (I-8)
		listed = inHoles(diverged)
	}
	if record != nil && listed != nil {
		if rest := c.unanswered; rest.Len > 0 { // the replica may have data for these holes too
			listed = slices.Concat(listed, chunkstore.Clip(holes, rest.Off, rest.Off+rest.Len))
		}
		err = cmp.Or(record(listed), err)
	}
	if err != nil {
		return err
	}
	return r.copyMissing(ctx, k, disk, missing)
}

func (r *Repairer) copyMissing(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, missing []chunkstore.Region) error {
	whole, before := !r.Store.Has(k), r.Damaged
	_, layered := r.below(k)
	for at := range pieces(missing) {
		theirs := r.read(ctx, r.peer(disk), k, at, 0)
		if theirs == nil || theirs.ChunkSize == 0 {
			return ashlar.E("repair", ashlar.NotReady, k.String(), r.silent[disk])
		}
		r.useLeftovers(k, theirs)
		if whole && r.Store.InventoryRebuilt(k.Group) {
			if err := r.reportTorn(ctx, k, theirs); err != nil {
				return err
			}
		}
		// A damaged block is copied too if it was surely written, or a read would return zeros.
		wanted := make([]bool, len(theirs.List))
		for i, b := range theirs.List {
			if b.State == chunkstore.Absent && !whole { // its own repair has found a hole since the comparison
				continue
			}
			wanted[i] = b.State != chunkstore.Lost
			lastCopy := whole && !layered && hasDataWithoutRecord(&b) // over a lower layer, a torn write must be undone (I-8)
			if !wanted[i] && (lastCopy || wasWritten(b) && (whole || b.Is(wire.BlockKnown))) {
				shown, err := r.showsBytes(ctx, k, at.Off+uint32(i)*block, &b)
				if err != nil {
					return err
				}
				wanted[i] = !shown
			}
		}
		for _, run := range where(at.Off, len(wanted), func(i int) bool { return wanted[i] }) {
			in := part(theirs, run)
			if err := r.useLowerBlocks(ctx, r.peer(disk), k, in); err != nil {
				return err
			}
			r.adoptDamage(k, in)
			r.keepShownBytes(ctx, r.peer(disk), k, in)
			if err := r.Store.Repair(k, make([]wire.Block, len(in.List)), in, r.Epoch); err != nil {
				return err
			}
			r.Damaged += uint64(len(in.List))
			r.Repaired += uint64(len(in.List)) - chunkstore.Size(chunkstore.LostIn(in))/block
		}
	}
	if r.Damaged == before {
		return nil
	}
	r.Log.Warn("restored missing blocks from another replica", "chunk", k.String(), "blocks", r.Damaged-before)
	return r.Store.SyncLayer(k.Group, k.Layer)
}

// adoptDamage prepares another replica's damaged blocks for the holes here.
func (r *Repairer) adoptDamage(k chunkstore.Key, theirs *wire.Blocks) {
	stoppedTogether := r.Store.Unverified(k.Group) && theirs.LastInSync == r.Before && !r.OrderMissed
	for i := range theirs.List {
		b := &theirs.List[i]
		b.Flags &^= wire.BlockBadRecord // otherwise the original would confirm the copied bytes (I-15)
		// No client has written since the power loss. A later epoch would outdate a third replica (I-16).
		if stoppedTogether && (b.Since == 0 || b.Since == r.Before+1) {
			b.Since = r.Before
		}
	}
}

// showsBytes reports whether a hole here already shows the content of another replica's damaged block. An upward
// merge there explains that. A copy of the damage would cover the intact lower block (I-16).
// It first repairs the lower block. If that stays damaged, its record stands for its content.
func (r *Repairer) showsBytes(ctx context.Context, k chunkstore.Key, off uint32, b *wire.Block) (bool, error) {
	byCRC := lacksHash(*b) && b.Sum != chunkstore.SelfChecked && b.Keep == 0 // a repair finds only a hash in another layer
	if !byCRC && (!b.Is(wire.BlockBadRecord) || b.Is(wire.BlockRecorded) || !hasBytes(b)) {
		return false, nil
	}
	var readErr error
	own, counts := make([]byte, block), r.Counts
	err := r.Do(ctx, func() error { _, _, readErr = r.Store.Read(k, off, block, own); return readErr })
	r.Counts = counts // they are of this chunk
	var damage *chunkstore.Damage
	switch {
	case r.Patient && ashlar.KindOf(err) == ashlar.NotReady: // the caller retries
		return false, err
	case !byCRC:
		return err == nil && bytes.Equal(own, b.Data), ctx.Err()
	case !errors.As(readErr, &damage):
		return err == nil && chunkstore.Matches(b.Fingerprint, own), ctx.Err()
	}
	lower := r.inspectAll(damage.Key, chunkstore.Region{Off: off, Len: block}).List
	return slices.ContainsFunc(lower, func(l wire.Block) bool {
		return (l.State == chunkstore.Data || l.Is(wire.BlockKnown)) && l.Keep == 0 && l.Sum == b.Sum
	}), ctx.Err()
}

// useLeftovers replaces another replica's damaged blocks by the bytes under the holes here, if these have
// their fingerprints (I-16).
func (r *Repairer) useLeftovers(k chunkstore.Key, theirs *wire.Blocks) {
	if chunkstore.LostIn(theirs) == nil {
		return
	}
	own, err := chunkstore.InspectAsSource(r.Store, r.request(Peer{}, k, chunkstore.Region{Off: theirs.Off, Len: uint32(len(theirs.List)) * block}))
	for i := 0; err == nil && i < min(len(own.List), len(theirs.List)); i++ { // storing the result reports a failed disk
		b := &theirs.List[i]
		e := Evidence{Own: *b, Copies: []Copy{{Block: own.List[i]}}}
		if p := e.matching(b); b.State == chunkstore.Lost && p != nil {
			*b = wire.Block{State: chunkstore.Data, Data: p, Fingerprint: chunkstore.FingerprintOf(p)}
		}
	}
}
