package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const block = ashlar.BlockSize

// Cluster is the rest of the cluster, as one replica sees it in one epoch.
type Cluster interface {
	// Ask sends a request that changes nothing. It does not report a replica that fails.
	Ask(ctx context.Context, p Peer, req, reply wire.Message) error
	// Call sends a request of the primary. It reports a replica that fails, and returns only when the
	// request can no longer take effect.
	Call(ctx context.Context, disk ashlar.DiskID, req, reply wire.Message) error
	// AskLeader sends a request to the leader of the masters.
	AskLeader(ctx context.Context, req, reply wire.Message) error
	// RemovedDisks returns those of some disks that an administrator has given up.
	RemovedDisks(ctx context.Context, disks []ashlar.DiskID) ([]ashlar.DiskID, error)
	// ReportAmbiguous has the masters list the file of blocks that are about to be accepted.
	ReportAmbiguous(ctx context.Context, k chunkstore.Key, origin wire.Origin, blocks int) error
	// MissedNoSync returns that field of a Copy.
	MissedNoSync(disk ashlar.DiskID, lastInSync ashlar.Epoch) bool
	// AwaitsRead notes whether a header, or a copy of a torn block, is failing with a read error, and reports whether that error may still pass.
	AwaitsRead(k chunkstore.Key, off uint32, failing bool) bool
	// Schedule has all of a chunk repaired in the background.
	Schedule(k chunkstore.Key)
	// Generation returns a layer's generation on this replica, as it will be after a truncation that has begun.
	Generation(l ashlar.LayerID) ashlar.Generation
}

// Peer is another replica of the group.
type Peer struct {
	ashlar.Member
	// Replaced says that it is no longer a member.
	Replaced bool
}

func (p *Peer) inSync() bool  { return !p.Replaced && p.State == ashlar.InSync }
func (p *Peer) offline() bool { return !p.Replaced && p.State == ashlar.Offline }

// Repairer repairs one replica for one operation. It is not safe for concurrent use.
type Repairer struct {
	Store   *chunkstore.Disk
	Log     *slog.Logger
	Cluster Cluster
	// MergeStep is held during each step of an upward merge on this replica.
	MergeStep *sync.Mutex
	Epoch     ashlar.Epoch
	Peers     []Peer
	// Primary, Ordered and Salvage are as in Evidence.
	Primary, Ordered, Salvage bool
	// Settling says that the operation ends the writes of an earlier epoch.
	Settling bool
	// Patient makes a repair fail with NotReady, instead of Corrupt, while a replica is absent.
	Patient bool
	// RecordIfFull records blocks as unresolved if the disk has no space for their content. The record keeps the
	// epoch of a power loss for the next attempt (I-16).
	RecordIfFull bool
	// Needed is a replica that must answer, because the caller is about to overwrite it.
	Needed ashlar.DiskID
	// Before is the last epoch in which this replica was in sync or syncing before its chunkserver registered.
	Before ashlar.Epoch
	// OrderMissed says that a replica has missed a truncation or merge since then.
	OrderMissed bool
	// Write is the operation, and supplies a header that no replica has. It may be nil.
	Write *wire.Write

	Counts
	silent map[ashlar.DiskID]error // replicas that are not asked again
	legacy []ashlar.DiskID         // replicas that do not support wire.ReadBlocks
	// ambiguous counts the accepted blocks. A report has a chunk's total, because the masters keep only the highest.
	ambiguous map[chunkstore.Key]int
	unlocked  bool // UnlockedBlocks is running
}

// Counts are the blocks that a Repairer has dealt with. A header counts as one block.
type Counts struct {
	Damaged, Repaired uint64
	// Differed are blocks that were valid on two replicas and yet different.
	Differed uint64
	// Accepted are blocks that were taken as an interrupted write has left them, or salvaged.
	Accepted uint64
	// Unproven are unresolved blocks of which a replaced replica may have the current content.
	// They include the blocks and headers that were found, but could not be stored.
	Unproven uint64
}

var errNoCopy = errors.New("no replica has an intact copy of the data")

// attemptsMax bounds the repairs of one operation. Each can reveal more damage, also in a lower layer.
const attemptsMax = 2 * ashlar.IOMax / block

// repeatsMax bounds the consecutive repairs of the same blocks. A failing disk can accept writes, and never read them back.
const repeatsMax = 16

// Do runs an operation on the local disk, and repeats it after repairing the damage that it meets.
// If that is not possible, the blocks are recorded as unresolved and the error is Corrupt (I-17).
func (r *Repairer) Do(ctx context.Context, op func() error) error {
	err, last, repeats := op(), new(chunkstore.Damage), 0
	for range attemptsMax {
		var d *chunkstore.Damage
		if !errors.As(err, &d) {
			break
		}
		if repeats++; d.Key != last.Key || !slices.Equal(d.Regions, last.Regions) {
			last, repeats = d, 0
		} else if repeats == repeatsMax {
			break
		}
		switch before := r.Repaired; {
		case d.Header:
			err = r.headerAndRecords(ctx, d.Key)
		case d.Unreadable:
			if err = r.UnlockedBlocks(ctx, d.Key, d.Regions); errors.Is(err, errNoCopy) && r.Repaired > before {
				err = nil // the page was rewritten, and the operation may not need its unresolved blocks
			}
		default:
			// A repair of one block would record the rest of its record as unresolved, and a write could then outdate the proofs.
			for i := 0; d.Records && r.Primary && i < len(d.Regions); i++ {
				_ = r.lostRecords(ctx, d.Key, d.Regions[i]) // the operation may not need the other blocks
			}
			err = r.Blocks(ctx, d.Key, d.Regions)
		}
		if d.Header && err == nil || d.Records && !r.Store.Unresolved().Has(d.Key) {
			defer r.Cluster.Schedule(d.Key)
		}
		if err != nil {
			return err
		}
		err = op()
	}
	return err
}

// Blocks durably repairs the damaged blocks in some ranges, and records the others as unresolved.
func (r *Repairer) Blocks(ctx context.Context, k chunkstore.Key, ranges []chunkstore.Region) error {
	before := r.Counts
	for piece := range pieces(ranges) {
		err := r.piece(ctx, k, piece)
		for errors.Is(err, chunkstore.ErrChanged) && ctx.Err() == nil {
			err = r.piece(ctx, k, piece)
		}
		if err != nil {
			return err
		}
	}
	damaged, repaired := r.Damaged-before.Damaged, r.Repaired-before.Repaired
	if damaged == 0 {
		return nil
	}
	// Otherwise a power loss could bring the damage back in a marked extent.
	if err := r.Store.SyncLayer(k.Group, k.Layer); err != nil {
		return err
	}
	if n := r.Accepted - before.Accepted; n > 0 && r.Salvage {
		r.Log.Warn("salvaged unreadable blocks at an administrator's request", "chunk", k.String(), "blocks", n)
	} else if n > 0 {
		r.Log.Warn("an interrupted write left partly written blocks; their current contents were accepted", "chunk", k.String(), "blocks", n)
	} else if repaired > 0 {
		r.Log.Warn("repaired damaged blocks from another replica", "chunk", k.String(), "blocks", repaired)
	}
	if damaged > repaired {
		return r.unresolved(k)
	}
	return nil
}

// UnlockedBlocks is Blocks for whole records or pages, of which the operation may have locked only a part.
// Another write may then be applied here, and still be on its way to the other replicas, or the reverse (I-15).
func (r *Repairer) UnlockedBlocks(ctx context.Context, k chunkstore.Key, ranges []chunkstore.Region) error {
	defer func(was bool) { r.unlocked = was }(r.unlocked)
	r.unlocked = true
	return r.Blocks(ctx, k, ranges)
}

// isOrdered returns Evidence.Ordered for the block at an offset.
func (r *Repairer) isOrdered(b *wire.Block, off uint32) bool {
	ownWrite := r.Write != nil && r.Write.Off < off+block && off < r.Write.Off+r.Write.Len
	return r.Ordered && (!r.unlocked || r.Settling || ownWrite || r.Primary && !b.Is(wire.BlockInFlight))
}

// pieces divides ranges into parts that fit a message.
func pieces(ranges []chunkstore.Region) iter.Seq[chunkstore.Region] {
	return func(yield func(chunkstore.Region) bool) {
		for _, r := range chunkstore.Clip(ranges, 0, ashlar.ChunkSizeMax) {
			for off := r.Off; off < r.Off+r.Len; off += ashlar.IOMax {
				if !yield(chunkstore.Region{Off: off, Len: min(r.Off+r.Len-off, ashlar.IOMax)}) {
					return
				}
			}
		}
	}
}

func (r *Repairer) piece(ctx context.Context, k chunkstore.Key, piece chunkstore.Region) error {
	own, err := r.Store.Inspect(k, piece.Off, piece.Len)
	if err != nil {
		return err
	}
	for _, run := range chunkstore.LostIn(own) {
		if own.ChunkSize == 0 {
			return r.unresolved(k)
		}
		s := r.newSearch(k, part(own, run))
		if err := s.run(ctx); err != nil {
			return err
		}
		err := s.store(ctx)
		if r.RecordIfFull && errors.Is(err, ashlar.NoSpace) {
			err = s.postpone(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// part returns the blocks in a range.
func part(all *wire.Blocks, r chunkstore.Region) *wire.Blocks {
	out := *all
	out.Off, out.List = r.Off, all.List[(r.Off-all.Off)/block:][:r.Len/block]
	return &out
}

// absent returns the replicas that could not be asked.
func (r *Repairer) absent() (disks []ashlar.DiskID) {
	for _, p := range r.Peers {
		if p.offline() || r.silent[p.Disk] != nil {
			disks = append(disks, p.Disk)
		}
	}
	return disks
}

// unanswered returns NotReady if a replica has not answered, and the caller must not continue without it.
func (r *Repairer) unanswered(k chunkstore.Key) error {
	for _, p := range r.Peers {
		err := r.silent[p.Disk]
		ahead := errors.Is(err, ashlar.WrongEpoch) // it will answer in the next epoch
		if ahead || err != nil && (p.inSync() || p.Disk == r.Needed || r.Patient) || r.Patient && p.offline() {
			return ashlar.E("repair", ashlar.NotReady, k.String(), fmt.Errorf("disk %d may have an intact copy, and is offline or does not respond", p.Disk))
		}
	}
	return nil
}

// unresolved returns the error for damage that remains.
func (r *Repairer) unresolved(k chunkstore.Key) error {
	return cmp.Or(r.unanswered(k), error(ashlar.E("repair", ashlar.Corrupt, k.String(), errNoCopy)))
}

// contentEpoch returns an epoch whose in-sync replicas have every change of a chunk, or 0.
func (r *Repairer) contentEpoch(k chunkstore.Key) ashlar.Epoch {
	since := r.Store.ContentEpoch(k)
	// A truncation or merge gives a chunk the epoch after the one in which it is made. If that was
	// the last epoch before a restart, its members have the change too, or the masters repeat it.
	if since == 0 || since == r.Before+1 && !r.Store.ChangedSinceOpen(k) && !r.OrderMissed {
		return cmp.Or(r.Before, since)
	}
	return since
}

// Chunk verifies and repairs all of a chunk on this replica.
func (r *Repairer) Chunk(ctx context.Context, k chunkstore.Key) error {
	_, bad, err := r.Store.Verify(k)
	if overBadSector := r.givesUpHeader(k, err); chunkstore.HeaderDamaged(err) {
		if err = r.header(ctx, k, overBadSector); err == nil {
			_, bad, err = r.Store.Verify(k)
		}
	}
	if err == nil && len(bad) > 0 {
		if err = r.everyBlock(ctx, k, bad); err == nil {
			_, _, err = r.Store.Verify(k) // the disk then counts the damage as repaired
		}
	}
	if err != nil {
		return err
	}
	return cmp.Or(r.Store.ClearTorn(k), r.Store.Unresolved().Resolved(k))
}

// Retry looks for the unresolved blocks of a chunk again. It reads the other blocks only if it succeeds.
func (r *Repairer) Retry(ctx context.Context, k chunkstore.Key) error {
	if err := r.findAwaited(ctx, k); err != nil {
		return err
	}
	if err := r.LostBlocks(ctx, k); err != nil {
		return err
	}
	return r.Chunk(ctx, k)
}

// LostBlocks repairs the blocks that are unresolved or have damaged records. It reads no other data.
func (r *Repairer) LostBlocks(ctx context.Context, k chunkstore.Key) error {
	return r.everyBlock(ctx, k, r.lostRanges(k))
}

// LostBlocksIn is LostBlocks for a part of a chunk that a merge is about to change. It includes the other damaged
// records of those pages.
func (r *Repairer) LostBlocksIn(ctx context.Context, k chunkstore.Key, at chunkstore.Region) error {
	if err := r.lostRecords(ctx, k, at); err != nil {
		return err
	}
	return r.Blocks(ctx, k, chunkstore.Clip(r.lostRanges(k), at.Off, at.Off+at.Len))
}

func (r *Repairer) lostRanges(k chunkstore.Key) []chunkstore.Region {
	states, _, _ := chunkstore.ReadableSums(r.Store, k) // the caller's next step meets any error again
	return where(0, len(states), func(b int) bool { return states[b] == chunkstore.Lost })
}

// findAwaited adds to the peers those awaited disks that have left the group and are online. A chunk
// would otherwise wait for ever for a disk that has offered its replica to another one.
func (r *Repairer) findAwaited(ctx context.Context, k chunkstore.Key) error {
	former := slices.DeleteFunc(r.Store.Unresolved().Awaited(k), func(d ashlar.DiskID) bool {
		return slices.ContainsFunc(r.Peers, func(p Peer) bool { return p.Disk == d })
	})
	var found wire.RemovedDisks
	if len(former) == 0 || r.Cluster.AskLeader(ctx, &wire.FindRemovedDisks{Disks: former}, &found) != nil {
		return nil // the next retry asks again
	}
	for _, m := range found.Online {
		r.Peers = append(r.Peers, Peer{Member: ashlar.Member{Disk: m.Disk, Addr: m.Addr}, Replaced: true})
	}
	return r.Store.Unresolved().Asked(k, found.Disks)
}

// everyBlock is Blocks for ranges that include all unresolved blocks of the chunk.
func (r *Repairer) everyBlock(ctx context.Context, k chunkstore.Key, ranges []chunkstore.Region) error {
	err := r.Blocks(ctx, k, ranges)
	if !errors.Is(err, errNoCopy) {
		return err
	}
	return cmp.Or(r.Store.Unresolved().Asked(k, r.answered()), err)
}

func (r *Repairer) answered() (disks []ashlar.DiskID) {
	for _, p := range r.Peers {
		if !p.offline() && r.silent[p.Disk] == nil {
			disks = append(disks, p.Disk)
		}
	}
	return disks
}

// where returns the ranges of those of n blocks at an offset for which f is true.
func where(off uint32, n int, f func(i int) bool) (out []chunkstore.Region) {
	for i := range n {
		switch at, last := off+uint32(i)*block, len(out)-1; {
		case !f(i):
		case last >= 0 && out[last].Off+out[last].Len == at:
			out[last].Len += block
		default:
			out = append(out, chunkstore.Region{Off: at, Len: block})
		}
	}
	return out
}

func name(k chunkstore.Key) wire.ChunkKey { return wire.ChunkKey{Layer: k.Layer, Index: k.Index} }
