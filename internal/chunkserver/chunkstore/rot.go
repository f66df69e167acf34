package chunkstore

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// rotMax is how many damaged blocks are remembered, so that each is counted
	// once; those beyond count whenever they are met.
	rotMax = 1 << 16
	// headerBlock stands for a chunk's header: no chunk has that many blocks.
	headerBlock = ashlar.ChunkSizeMax / block
)

// rot is which blocks were found damaged and have not been found good,
// overwritten or removed since. A block is met several times before it is
// repaired, by the scrub alone twice; if each counted, more would seem damaged
// than were repaired, for ever.
type rot struct {
	known atomic.Int64 // of blocks, so that good reads of a good disk take no lock
	// losses counts the calls of emptied.
	losses atomic.Uint64
	// rewritten is the next result of TakeRewritten.
	rewritten atomic.Bool

	mu sync.Mutex
	at map[Key]map[uint32]struct{}
	// hollow are chunks that lost their file or region records. Until Verify finds nothing
	// wrong with one it counts as one damaged block, its header.
	hollow map[Key]struct{}
}

// spoilt counts damaged blocks of a chunk that were not known, and returns how many.
// Torn blocks are no fault of the disk and do not count. A block that is still damaged
// after the chunk was recovered counts when it is read again.
func (d *Disk) spoilt(c *chunk, regions ...Region) uint64 {
	// A group loses its layer records before its chunks. The header of a merged chunk then looks misplaced.
	if _, deleting := d.deleting.Load(c.key.Group); deleting {
		return 0
	}
	n := d.rot.found(c, d.withoutTorn(c.key, regions))
	d.damaged.Add(n)
	return n
}

// withoutTorn returns the bad blocks that no interrupted write explains. A power loss can
// tear any block of a suspect chunk. A killed process tears only the write that it was applying.
func (d *Disk) withoutTorn(k Key, bad []Region) (out []Region) {
	if len(bad) == 0 || d.IsSuspect(k) {
		return nil
	}
	writes := d.inflight.unapplied(k)
	for _, r := range bad {
		for off := r.Off; off < r.Off+r.Len; off += block {
			if !slices.ContainsFunc(writes, func(w Region) bool { return w.Off < off+block && off < w.Off+w.Len }) {
				out = addRegion(out, off, block)
			}
		}
	}
	return out
}

// sound counts those of the blocks [b0, b1) as healed that had been found
// damaged.
func (d *Disk) sound(k Key, b0, b1 int) { d.healed.Add(d.rot.sound(k, b0, b1)) }

// found notes damaged blocks and returns how many were not known. Those of a
// chunk that was removed meanwhile are of no interest.
func (r *rot) found(c *chunk, regions []Region) (fresh uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.state.Load() == gone {
		return 0
	}
	of := r.at[c.key]
	if _, hollow := r.hollow[c.key]; hollow && len(of) > 0 {
		return 0
	}
	for _, reg := range regions {
		for b := reg.Off / block; b < (reg.Off+reg.Len)/block; b++ {
			if _, known := of[b]; known {
				continue
			}
			fresh++
			if r.known.Load()-int64(len(r.hollow)) >= rotMax && b != headerBlock {
				continue
			}
			if of == nil {
				of = map[uint32]struct{}{}
				if r.at == nil {
					r.at = map[Key]map[uint32]struct{}{}
				}
				r.at[c.key] = of
			}
			of[b] = struct{}{}
			r.known.Add(1)
		}
	}
	return fresh
}

// gone forgets a chunk that was removed, after its handle says so, and returns
// how many of its blocks had been found damaged.
func (r *rot) gone(k Key) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := len(r.at[k])
	delete(r.at, k)
	delete(r.hollow, k)
	r.known.Add(-int64(n))
	return uint64(n)
}

// sound forgets blocks [b0, b1), which are good, and returns how many had been
// found damaged.
func (r *rot) sound(k Key, b0, b1 int) (repaired uint64) {
	if r.known.Load() == 0 {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	of := r.at[k]
	_, hollow := r.hollow[k]
	for b := range of {
		if int(b) >= b0 && int(b) < b1 && !hollow {
			delete(of, b)
			r.known.Add(-1)
			repaired++
		}
	}
	if of != nil && len(of) == 0 {
		delete(r.at, k)
	}
	return repaired
}

// emptied notes that a chunk is hollow.
func (r *rot) emptied(k Key) {
	r.losses.Add(1)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hollow == nil {
		r.hollow = map[Key]struct{}{}
	}
	r.hollow[k] = struct{}{}
}

// fileLost notes that a chunk has no file, and returns 1 unless it already counts as damaged. rotMax does
// not apply, because each file must count as repaired later.
func (r *rot) fileLost(k Key) uint64 {
	r.emptied(k)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.at[k]) > 0 {
		return 0
	}
	if r.at == nil {
		r.at = map[Key]map[uint32]struct{}{}
	}
	r.at[k] = map[uint32]struct{}{headerBlock: {}}
	r.known.Add(1)
	return 1
}

// filled notes that nothing is wrong with a chunk, and returns how many of its blocks
// had been counted as damaged since its file was gone.
func (r *rot) filled(k Key) uint64 {
	r.mu.Lock()
	_, hollow := r.hollow[k]
	r.mu.Unlock()
	if !hollow {
		return 0
	}
	return r.gone(k)
}

// hollowIn returns the hollow chunks of a group.
func (r *rot) hollowIn(g ashlar.PGID) (out []wire.ChunkKey) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for k := range r.hollow {
		if k.Group == g {
			out = append(out, k.inGroup())
		}
	}
	return out
}

// DamagedChunks returns the chunks of a group in which damaged blocks were found since the disk was opened,
// and not repaired.
func DamagedChunks(d *Disk, g ashlar.PGID) (out []wire.ChunkKey) {
	d.rot.mu.Lock()
	defer d.rot.mu.Unlock()
	for k := range d.rot.at {
		if k.Group == g {
			out = append(out, k.inGroup())
		}
	}
	return out
}
