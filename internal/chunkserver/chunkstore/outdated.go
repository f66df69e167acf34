package chunkstore

import (
	"fmt"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// A repair accepts the bytes under a damaged record if another replica has them too, because they are
// normally the newest on their disk. That is false for most unresolved blocks. They keep their old bytes
// through a resynchronization, a partial write or a truncation (I-16). Their records say so, but can be
// damaged next. The list of unresolved chunks therefore names these blocks too (I-15).

// outdatedFormat extends the name for disk 0 by a blockRange. Releases 0.12.0 and 0.13.0 read such a name
// as an entry, and never remove it. They verify the chunk after each start, and then unlist it in memory.
const outdatedFormat = "%08x.%016x.%08x.00000000.%x.%x"

// blockRange is the blocks [first, end) of a chunk.
type blockRange struct{ first, end int }

var allBlocks = blockRange{0, regionsMost * perRegion}

func (r blockRange) contains(o blockRange) bool { return r.first <= o.first && o.end <= r.end }

// outdatedIn returns a range with all blocks whose bytes may be outdated, in the regions from first on.
func outdatedIn(first int, regs []region) (out blockRange) {
	for i := range regs {
		r := &regs[i]
		for j := 0; r.hasLost() && j < perRegion; j++ {
			newest := (r.sums[j] == badRecord || r.sums[j] != noData && r.torn>>j&1 != 0) && r.damaged(j).Keep == 0
			if b := (first+i)*perRegion + j; r.state(j) == Lost && !newest {
				if out.end == 0 {
					out.first = b
				}
				out.end = b + 1
			}
		}
	}
	return out
}

func (u *Unresolved) outdatedRanges(k Key) []blockRange {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.outdated[k]
}

func (u *Unresolved) isOutdated(k Key, blocks blockRange) bool {
	return slices.ContainsFunc(u.outdatedRanges(k), func(r blockRange) bool { return r.contains(blocks) })
}

// outdatedMax is how many ranges a chunk gets before all its blocks count as outdated.
const outdatedMax = 4

// addOutdated durably adds a range to the entry of a listed chunk.
func (u *Unresolved) addOutdated(k Key, blocks blockRange) error {
	if blocks.end == 0 {
		return nil
	}
	u.writing.Lock()
	defer u.writing.Unlock()
	disks := u.get(k)
	if disks == nil || u.isOutdated(k, blocks) {
		return nil
	}
	u.mu.Lock()
	if len(u.outdated[k]) >= outdatedMax {
		blocks = allBlocks
	}
	u.outdated[k] = append(u.outdated[k], blocks)
	u.mu.Unlock()
	return u.save(k, disks, disks)
}

// writeOutdated creates the missing files of a listed chunk's ranges. For an unlisted chunk, it removes them.
// u.writing must be held.
func (u *Unresolved) writeOutdated(k Key, listed bool) error {
	for _, r := range u.outdatedRanges(k) {
		name := path.Join(u.dir(), fmt.Sprintf(outdatedFormat, uint32(k.Group), uint64(k.Layer), k.Index, r.first, r.end))
		_, err := u.d.fs.Stat(name)
		if !listed {
			err = u.d.fs.RemoveAll(name)
		} else if err != nil {
			err = u.d.writeFile(name, nil)
		}
		if err != nil {
			return err
		}
	}
	if !listed {
		u.mu.Lock()
		defer u.mu.Unlock()
		delete(u.outdated, k)
	}
	return nil
}

// distrustOutdated changes a damaged record, so that no repair takes outdated bytes for the newest ones.
func (u *Unresolved) distrustOutdated(k Key, index int, r *region) {
	for j := 0; r.epoch == unknownEpoch && j < perRegion; j++ {
		if b := index*perRegion + j; u.isOutdated(k, blockRange{b, b + 1}) {
			r.sums[j] = noData
		}
	}
}

// flagOutdated tells another replica which blocks were unresolved before they lost their records. Their bytes
// may have come from that replica, and then confirm nothing (I-15).
func (u *Unresolved) flagOutdated(k Key, out *wire.Blocks) {
	for _, r := range u.outdatedRanges(k) {
		eachBlock(out, Region{uint32(r.first) * block, uint32(r.end-r.first) * block}, func(b *wire.Block) {
			if b.State == Lost && !b.Is(wire.BlockKnown) && len(b.Data) > 0 {
				b.Flags |= wire.BlockRecorded
			}
		})
	}
}
