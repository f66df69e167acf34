package chunkstore

import (
	"errors"
	"math"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// NoTimeLimit lets a deletion or truncation run to its end.
const NoTimeLimit = time.Duration(math.MaxInt64)

// ErrUnfinished says that a deletion or truncation has used up its time. It has removed some chunks, and
// the same call continues with the others.
var ErrUnfinished = ashlar.E("remove chunks", ashlar.Busy, "", errors.New("more chunks are left for the next step"))

// Each batch of removals costs a sync of the disk's list of chunks, and cannot be interrupted. The first
// batch is therefore small, and the measured rate sets the size of the later ones.
const (
	removalBatchMin = 16
	removalBatchMax = 1024
)

// removal removes chunks in batches until its time is over.
type removal struct {
	d       *Disk
	began   clock.Time
	limit   time.Duration
	batch   []Key // not removed yet; the caller removes the last batch
	size    int   // of a full batch
	removed int
}

func (d *Disk) newRemoval(limit time.Duration) *removal {
	return &removal{d: d, began: d.clk.Now(), limit: limit, size: removalBatchMin}
}

// addChunks adds the chunks of a layer from an index on, except those for which kept is true. kept may be nil.
func (r *removal) addChunks(g ashlar.PGID, l ashlar.LayerID, from uint32, kept func(uint32) bool) error {
	for {
		page := r.size
		list, err := r.d.ChunksOf(g, l, from, page)
		if err != nil {
			return err
		}
		for _, index := range list {
			if kept != nil && kept(index) {
				continue
			}
			if err := r.add(Key{g, l, index}); err != nil {
				return err
			}
		}
		if len(list) < page || list[page-1] == math.MaxUint32 {
			return nil
		}
		from = list[page-1] + 1
	}
}

// add adds a chunk to the batch. It first removes a full batch.
func (r *removal) add(k Key) error {
	if len(r.batch) == r.size {
		if err := r.d.removeAll(r.batch); err != nil {
			return err
		}
		r.removed, r.batch = r.removed+len(r.batch), nil
		spent := r.d.clk.Now().Sub(r.began)
		fitting := int64((r.limit - spent) / max(1, spent/time.Duration(r.removed)))
		if fitting < int64(removalBatchMin) {
			return ErrUnfinished
		}
		// Batches grow gradually, because the first chunks may have been cached or small.
		r.size = int(min(fitting, int64(4*r.size), removalBatchMax))
	}
	r.batch = append(r.batch, k)
	return nil
}
