package inspect

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// stripeReadAhead is how much of a chunk is decoded at a time.
const stripeReadAhead = 1 << 20

// openShards makes the shards of a disk readable.
func (s *Scan) openShards(d *Disk) {
	d.shards = shardstore.New(shardstore.Config{FS: s.fs, Dir: d.Dir, Cluster: d.cluster})
	if err := d.shards.Load(); err != nil {
		d.ListErrors = append(d.ListErrors, err.Error())
	}
	s.stripes.Stores = append(s.stripes.Stores, d.shards)
}

// orphan is a live stripe of a group that has no in-sync replica on the disks.
type orphan struct {
	id      wire.StripeID
	disk    *Disk
	written int64 // the time of its oldest shard
}

// findOrphans returns the orphans, the newest first.
func (s *Scan) findOrphans() []orphan {
	replicated, found := map[ashlar.PGID]bool{}, map[wire.StripeID]orphan{}
	for _, d := range s.Disks {
		for g, epoch := range d.synced {
			replicated[g] = replicated[g] || epoch > 0
		}
	}
	for _, d := range s.Disks {
		err := d.shards.Each(func(g ashlar.PGID) bool { return !replicated[g] }, func(e wire.ShardEntry) {
			written, _ := d.shards.WrittenAt(e) // an unknown time ranks last
			if o, ok := found[e.Stripe]; e.RetiredAt == 0 && (!ok || written < o.written) {
				found[e.Stripe] = orphan{e.Stripe, d, written}
			}
		})
		if err != nil {
			d.ListErrors = append(d.ListErrors, err.Error())
		}
	}
	return slices.SortedFunc(maps.Values(found), func(a, b orphan) int {
		return cmp.Or(cmp.Compare(b.id.Epoch, a.id.Epoch), cmp.Compare(b.written, a.written), a.id.Compare(b.id))
	})
}

// addOrphans takes each chunk that has no file from its newest orphan.
func (s *Scan) addOrphans(ctx context.Context) error {
	for _, o := range s.findOrphans() {
		if err := ctx.Err(); err != nil {
			return err
		}
		info, err := s.stripes.Describe(o.id)
		if err != nil || info.ChunkSize < ashlar.ChunkSizeMin || info.ChunkSize > ashlar.ChunkSizeMax || info.End > info.ChunkSize {
			o.disk.Broken++
			continue
		}
		if id := (chunkID{info.Chunk.Layer, info.Chunk.Index}); s.replicas[id] == nil {
			s.replicas[id] = []*chunkReplica{{
				disk: o.disk, key: chunkstore.Key{Group: o.id.Group, Layer: id.layer, Index: id.index}, orphan: o.id,
				size: info.ChunkSize, epoch: o.id.Epoch, end: info.End, cover: info.ChunkSize, origin: info.Origin,
				mtime: cmp.Or(info.Origin.Mtime, o.written), told: o.written,
			}}
		}
	}
	return nil
}

// orphanChunk is a chunk of which only a stripe is left.
type orphanChunk struct {
	ref     wire.StripeRef
	size    uint32
	stripes chunkstore.StripeReader
}

func (c orphanChunk) Regions() int                { return int(c.size / ashlar.RegionSize) }
func (c orphanChunk) LastChange(int) ashlar.Epoch { return c.ref.ID.Epoch }

func (c orphanChunk) Region(int) (epoch ashlar.Epoch, end uint32, ok bool) {
	return c.ref.ID.Epoch, 0, true
}

func (c orphanChunk) State(block int) chunkstore.State {
	if stripe.HasBlock(c.ref.Layout, block) {
		return chunkstore.Data
	}
	return chunkstore.Absent
}

func (c orphanChunk) ReadBlock(block int, p []byte) bool {
	if c.State(block) != chunkstore.Data {
		return true
	}
	missing, err := c.stripes.ReadStripe(c.ref, uint32(block)*ashlar.BlockSize, p)
	return err == nil && len(missing) == 0
}

// stripeBuffer turns sequential reads of single blocks into large reads. It is not safe for concurrent use.
type stripeBuffer struct {
	from chunkstore.StripeReader

	id      wire.StripeID
	off     uint32
	data    []byte
	missing []int
	err     error
}

// ReadStripe implements chunkstore.StripeReader for one block.
func (b *stripeBuffer) ReadStripe(ref wire.StripeRef, off uint32, dst []byte) (missing []int, err error) {
	if start := off / stripeReadAhead * stripeReadAhead; ref.ID != b.id || start != b.off {
		if b.data == nil {
			b.data = make([]byte, stripeReadAhead)
		}
		b.id, b.off = ref.ID, start
		b.missing, b.err = b.from.ReadStripe(ref, start, b.data)
	}
	if b.err != nil { // it may concern another block
		return b.from.ReadStripe(ref, off, dst)
	}
	if slices.Contains(b.missing, int(off-b.off)/ashlar.BlockSize) {
		return []int{0}, nil
	}
	copy(dst, b.data[off-b.off:])
	return nil, nil
}
