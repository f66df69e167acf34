package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// errNoCopy says that no member has a good copy of a block.
var errNoCopy = errors.New("no replica has an intact copy of the data")

// mendedMost is how often something is done again after damage was mended: each
// time the header of a chunk or blocks of it may be found damaged, and then
// those of the chunk in the layer below.
const mendedMost = 16

// mended does what may find damage here, mends that from another in-sync
// member, and does it again. First the header of a chunk is mended, if it is
// that, and then the blocks which do looks at: the caller holds a span over
// them that keeps writes out, or does not mind them. To a layer below nobody
// writes.
func (t *seat) mended(ctx context.Context, e ashlar.Epoch, do func() error) error {
	err := do()
	for range mendedMost {
		var d *chunkstore.Damage
		if !errors.As(err, &d) {
			return err
		}
		if d.Header {
			err = t.mendHeader(ctx, d.Key, e)
		} else {
			err = t.mend(ctx, d.Key, d.Regions, e)
		}
		if err != nil {
			return err
		}
		if d.Records || errors.Is(d.Err, fs.ErrNotExist) {
			t.refill(d.Key, e)
		}
		err = do()
	}
	return err
}

// source is members that blocks may come from, if they were in-sync in an epoch
// or later.
type source struct {
	members []ashlar.DiskID
	since   ashlar.Epoch
	// strict says that a member without the chunk has no copy. Otherwise it has absent blocks.
	strict bool
}

// current returns the syncing members as a source for a chunk. Those that were in sync when the
// chunk last changed have its content.
func (t *seat) current(k chunkstore.Key, e ashlar.Epoch) *source {
	since := cmp.Or(t.d.store.ContentEpoch(k), t.before)
	if since == 0 {
		return &source{}
	}
	// A truncation or merge gives a chunk the epoch after the one in which it is made. If that was
	// the last epoch before a restart, its members have the change too, or the masters repeat it.
	if t.before != 0 && since == t.before+1 && !t.d.store.ChangedSinceOpen(k) && !t.orderMissed.Load() && !t.mayBeHalfMerged(k) {
		since = t.before
	}
	return &source{members: t.others(e, ashlar.Syncing), since: since, strict: true}
}

// mayBeHalfMerged reports whether an unfinished merge may have moved the lower chunk into k. It
// is not repeated here, so a member that missed it has holes where k has data.
func (t *seat) mayBeHalfMerged(k chunkstore.Key) bool {
	s, _ := t.d.store.Stacked(k.Group, k.Layer)
	return s.Parent != 0 && !t.d.store.Has(chunkstore.Key{Group: k.Group, Layer: s.Parent, Index: k.Index})
}

// noteOrder is called before a truncation or a step of a merge in epoch e.
func (t *seat) noteOrder(e ashlar.Epoch) {
	if len(t.others(e, ashlar.Offline)) > 0 {
		t.orderMissed.Store(true)
	}
}

// fromReturning runs a repair that has failed with err again, from the syncing members. Just
// after a start it fails with NotReady while a member that may have the chunk cannot be asked.
func (t *seat) fromReturning(k chunkstore.Key, e ashlar.Epoch, err error, repair func(*source) error) error {
	if !errors.Is(err, ashlar.Corrupt) {
		return err
	}
	again := repair(t.current(k, e))
	if again == nil {
		return nil
	}
	t.mu.Lock()
	starting := t.l.s.clk.Now().Sub(t.made) < t.l.s.cfg.patience
	t.mu.Unlock()
	if starting && (errors.Is(again, ashlar.NotReady) || len(t.others(e, ashlar.Offline)) > 0) {
		return ashlar.E("repair", ashlar.NotReady, k.String(), errors.New("cannot repair the chunk yet, because a replica that may have an intact copy is still starting or offline"))
	}
	return err
}

// mend replaces damaged ranges of a chunk by those of another member with the same content.
func (t *seat) mend(ctx context.Context, k chunkstore.Key, bad []chunkstore.Region, e ashlar.Epoch) error {
	return t.fromReturning(k, e, t.mendFromPeers(ctx, k, bad, e), func(from *source) error { return t.mendFrom(ctx, from, k, bad, e) })
}

// mendFromPeers is mend from an in-sync member. That may have made a step of a merge which was
// not made here: then it has the blocks in the layer above.
func (t *seat) mendFromPeers(ctx context.Context, k chunkstore.Key, bad []chunkstore.Region, e ashlar.Epoch) error {
	from := &source{members: t.peers(e)}
	err := t.mendFrom(ctx, from, k, bad, e)
	over := t.d.store.Over(t.group, k.Layer)
	if !errors.Is(err, ashlar.Corrupt) || len(over) < 2 {
		return err
	}
	above := chunkstore.Key{Group: k.Group, Layer: over[1], Index: k.Index}
	for _, r := range bad {
		for off := r.Off; off < r.Off+r.Len; off += ashlar.BlockSize {
			if ferr := t.findBlock(ctx, from, above, k, off/ashlar.BlockSize, e); ferr != nil {
				return err
			}
		}
	}
	return nil
}

// mendFrom replaces damaged ranges of a chunk by a source's, durably. Otherwise a power loss could
// bring the damage back, and it would then be accepted as a torn write.
func (t *seat) mendFrom(ctx context.Context, from *source, k chunkstore.Key, bad []chunkstore.Region, e ashlar.Epoch) error {
	for _, r := range bad {
		for off := r.Off; off < r.Off+r.Len; off += ashlar.IOMax {
			n := min(r.Off+r.Len-off, ashlar.IOMax)
			err := t.fetch(ctx, from, k, off, n, e, func(rep *wire.FetchReply) error {
				c := &wire.Copy{
					ChunkSize: rep.ChunkSize, Origin: rep.Origin,
					Off: off, End: rep.End, States: rep.States, Sums: rep.Sums, Data: rep.Data,
				}
				if c.ChunkSize == 0 && (from.strict || len(t.d.store.Over(t.group, k.Layer)) > 1) {
					return errNoCopy // it had, perhaps, and has merged it
				}
				if c.ChunkSize == 0 { // it has none: absent blocks of the size here
					if err := t.describe(k, c); err != nil {
						return err
					}
				}
				if err := t.addLowerBlocks(ctx, from, k, c, e); err != nil {
					return err
				}
				return t.d.store.Repair(k, c, e)
			})
			if err != nil {
				return err
			}
			t.l.s.log.Warn("repaired damaged blocks from another replica", "chunk", k.String(), "off", off, "bytes", n, "disk", t.d.path)
		}
	}
	if len(bad) == 0 {
		return nil
	}
	return t.d.store.SyncLayer(k.Group, k.Layer)
}

// mendEach mends a range as far as another in-sync member has good copies, and returns
// the blocks of which none has.
func (t *seat) mendEach(ctx context.Context, k chunkstore.Key, r chunkstore.Region, e ashlar.Epoch) (left []chunkstore.Region, err error) {
	err = t.mend(ctx, k, []chunkstore.Region{r}, e)
	if !errors.Is(err, ashlar.Corrupt) {
		return nil, err
	}
	for end := r.Off + r.Len; r.Off < end; r.Off += ashlar.BlockSize {
		r.Len = ashlar.BlockSize
		err := t.mend(ctx, k, []chunkstore.Region{r}, e)
		if errors.Is(err, ashlar.Corrupt) {
			left = append(left, r)
		} else if err != nil {
			return nil, err
		}
	}
	return left, nil
}

// mendHeader writes a damaged header of a chunk anew by what another in-sync
// member says of the chunk. No write is kept out for it: none can be made to
// the chunk before, and it changes no block.
func (t *seat) mendHeader(ctx context.Context, k chunkstore.Key, e ashlar.Epoch) error {
	err := t.mendHeaderFrom(ctx, &source{members: t.peers(e)}, k, e)
	if errors.Is(err, ashlar.Corrupt) && t.removedEverywhere(ctx, k, e) {
		return t.d.store.ForgetMissing(k)
	}
	return t.fromReturning(k, e, err, func(from *source) error { return t.mendHeaderFrom(ctx, from, k, e) })
}

// removedEverywhere reports whether a chunk has no file here and is unknown to every other member
// that should have it. Then it was removed, and the inventory here has lost the record of that.
func (t *seat) removedEverywhere(ctx context.Context, k chunkstore.Key, e ashlar.Epoch) (removed bool) {
	if _, _, err := t.d.store.Sums(k); !chunkstore.FileGone(err) {
		return false
	}
	// The other members may have merged the chunk's data into the layer over it.
	written := t.d.store.WasWritten(k)
	if written && len(t.d.store.Over(t.group, k.Layer)) > 1 {
		return false
	}
	from := &source{members: t.peers(e)}
	if len(from.members) == 0 {
		from = t.current(k, e)
	}
	for _, m := range from.members {
		has := false
		err := t.fetch(ctx, &source{members: []ashlar.DiskID{m}, since: from.since}, k, 0, ashlar.BlockSize, e, func(rep *wire.FetchReply) error {
			has = rep.ChunkSize != 0
			return nil
		})
		if !written && errors.Is(err, ashlar.Stale) { // an outdated or new replica cannot tell
			continue
		}
		if removed = err == nil && !has; !removed {
			break
		}
	}
	return removed
}

// mendHeaderFrom writes a damaged header anew by what a source says of the chunk.
func (t *seat) mendHeaderFrom(ctx context.Context, from *source, k chunkstore.Key, e ashlar.Epoch) error {
	err := t.fetch(ctx, from, k, 0, ashlar.BlockSize, e, func(rep *wire.FetchReply) error {
		if rep.ChunkSize == 0 {
			return errNoCopy
		}
		return t.d.store.RestoreHeader(k, rep.ChunkSize, rep.Origin, e)
	})
	if err == nil {
		t.l.s.log.Warn("repaired a damaged chunk header from another replica", "chunk", k.String(), "disk", t.d.path)
	}
	return err
}

// salvage is export of blocks of which no in-sync member has a good copy. One that is
// brought up to date may: then it has the checksum that is noted here. What is damaged
// even so is Lost in the copy, as it is here: it does not keep the rest from being
// copied. The caller keeps writes out.
func (t *seat) salvage(ctx context.Context, k chunkstore.Key, off, n uint32, e ashlar.Epoch) (*wire.Copy, error) {
	out, err := t.exportBy(t.d.store.Salvage, k.Layer, k.Index, off, n, e)
	if err != nil || !slices.Contains(out.States, chunkstore.Lost) {
		return out, err
	}
	blocks := len(out.States)
	out.States, out.Sums, out.Data = nil, nil, nil
	for i := range blocks { // each alone: a disk may fail one read in ten
		c, err := t.salvageBlock(ctx, k, off/ashlar.BlockSize+uint32(i), e)
		if err != nil {
			return nil, err
		}
		out.States, out.Sums, out.Data = append(out.States, c.States...), append(out.Sums, c.Sums...), append(out.Data, c.Data...)
	}
	if i := slices.Index(out.States, chunkstore.Lost); i >= 0 {
		t.l.s.log.Error("no replica has an intact copy of some blocks; they are marked as lost on the destination replica",
			"file", out.Hint, "inode", out.Owner, "chunk", k.String(), "first", off+uint32(i)*ashlar.BlockSize)
	}
	return out, nil
}

// salvageTries is how often a block is read before it is given up.
const salvageTries = 5

func (t *seat) salvageBlock(ctx context.Context, k chunkstore.Key, b uint32, e ashlar.Epoch) (c *wire.Copy, err error) {
	off := b * ashlar.BlockSize
	export := func() (err error) { c, err = t.export(k.Layer, k.Index, off, ashlar.BlockSize, e); return err }
	for range salvageTries {
		if err = export(); !errors.Is(err, ashlar.Corrupt) {
			return c, err
		}
	}
	// Members were asked before, but perhaps with other blocks that nobody has.
	err = t.mend(ctx, k, []chunkstore.Region{{Off: off, Len: ashlar.BlockSize}}, e)
	if errors.Is(err, ashlar.Corrupt) {
		err = t.findBlock(ctx, &source{members: t.others(e, ashlar.Syncing)}, k, k, b, e)
	}
	if err == nil {
		err = export()
	}
	if errors.Is(err, ashlar.Corrupt) {
		return t.exportBy(t.d.store.Salvage, k.Layer, k.Index, off, ashlar.BlockSize, e)
	}
	return c, err
}

// findBlock mends a block of a chunk by what a source has in a chunk, the same one perhaps, if
// it has the checksum that is noted here.
func (t *seat) findBlock(ctx context.Context, from *source, in, k chunkstore.Key, b uint32, e ashlar.Epoch) error {
	states, sums, err := t.d.store.Sums(k)
	if err != nil {
		return err
	}
	if int(b) >= len(states) || states[b] != chunkstore.Data {
		return ashlar.E("repair", ashlar.Corrupt, k.String(), errNoCopy)
	}
	off, sum := b*ashlar.BlockSize, sums[b]
	return t.fetch(ctx, from, in, off, ashlar.BlockSize, e, func(rep *wire.FetchReply) error {
		if len(rep.States) != 1 || rep.States[0] != chunkstore.Data || len(rep.Sums) != 1 || rep.Sums[0] != sum {
			return errNoCopy
		}
		c := &wire.Copy{ChunkSize: rep.ChunkSize, Origin: rep.Origin, Off: off, End: rep.End, States: rep.States, Sums: rep.Sums, Data: rep.Data}
		if err := t.d.store.Repair(k, c, e); err != nil {
			return err
		}
		return t.d.store.SyncLayer(k.Group, k.Layer)
	})
}

// describe fills in what the header of a chunk says.
func (t *seat) describe(k chunkstore.Key, c *wire.Copy) error {
	info, ok, err := t.d.store.Info(k)
	if err != nil {
		return err
	}
	if !ok || info.Damaged {
		return ashlar.E("repair", ashlar.Corrupt, k.String(), errors.New("the chunk header is damaged"))
	}
	c.ChunkSize, c.Origin = info.ChunkSize, info.Origin
	return nil
}
