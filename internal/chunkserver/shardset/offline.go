package shardset

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Offline reads stripes from disks that no chunkserver runs. Shards that these disks cannot supply count as lost.
// Its methods may be called concurrently.
type Offline struct {
	Stores       []*shardstore.Store
	decompressor stripe.Decompressor
}

// ReadStripe is like Client.Read.
func (o *Offline) ReadStripe(ref wire.StripeRef, off uint32, dst []byte) (missing []int, err error) {
	if len(ref.Layout) == 0 {
		info, err := o.Describe(ref.ID)
		if err != nil {
			return nil, err
		}
		ref.Layout = info.Layout
	}
	f := &fetcher{code: ref.ID.Code, source: offlineSource{o.Stores, ref.ID}, clock: clock.Real, hedge: repairHedge}
	missing, _, err = readBlocks(context.Background(), f, &o.decompressor, ref, off, dst)
	return missing, err
}

// Describe returns the description of a stripe from the first shard in which it is intact.
func (o *Offline) Describe(id wire.StripeID) (*wire.ShardInfo, error) {
	for position := range id.Code.Shards() {
		for _, s := range o.Stores {
			if sh, err := s.Open(id, uint8(position)); err == nil {
				info, err := sh.Info()
				if sh.Close(); err == nil {
					return info, nil
				}
			}
		}
	}
	return nil, ashlar.E("read", ashlar.Corrupt, id.String(), errors.New("no disk has a shard with an intact header and layout"))
}

type offlineSource struct {
	stores []*shardstore.Store
	id     wire.StripeID
}

func (offlineSource) cost(int) cost { return costLocal }

func (o offlineSource) read(_ context.Context, position, off int, buf []byte) (failed pageSet, _ error) {
	failed = pageRange(0, len(buf)/pageSize)
	for _, s := range o.stores {
		sh, err := s.Open(o.id, uint8(position))
		if err != nil {
			continue
		}
		for first, n := range failed.runs() {
			if data, err := sh.Read(uint32(off+first*pageSize), buf[first*pageSize:][:n*pageSize]); err == nil {
				failed = failed.afterRead(first, n, data.Bad)
			}
		}
		if sh.Close(); failed == 0 {
			break
		}
	}
	return failed, nil
}
