package chunkserver

import (
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lack says what of a chunk a member lacks: regions changed after an epoch, or
// all of it.
type lack struct {
	since ashlar.Epoch
	whole bool
}

// lacks says it of a whole chunk: of the part before split, which it had got
// in an earlier epoch, and of the rest.
type lacks struct {
	before, behind lack
	split          uint32
	missing        bool // it has not even the chunk
	repeated       bool // it has refused a part of the chunk, and is sent all of it
}

// needs is what a member's answer says of every chunk.
type needs struct {
	since ashlar.Epoch
	whole map[wire.ChunkKey]bool
	// differs are chunks that may also lack changes of the epoch since itself.
	differs     map[wire.ChunkKey]bool
	truncated   map[ashlar.LayerID]bool // and whether the truncation came after the resume point
	resumePoint wire.CatchupMark
	// ranges are those that the member had in flight, and that may differ.
	ranges map[wire.ChunkKey][]chunkstore.Region
	// unverified says that the member may lack writes of the epoch since itself.
	unverified bool
	// rebuilt says that the member's catalog was rebuilt from its files.
	rebuilt bool
}

func newNeeds(rep *wire.CatchupReply) *needs {
	n := &needs{since: rep.Since, resumePoint: rep.Mark, whole: map[wire.ChunkKey]bool{}, differs: map[wire.ChunkKey]bool{}, truncated: map[ashlar.LayerID]bool{}}
	for _, k := range rep.Whole {
		n.whole[k] = true
	}
	for _, l := range rep.Layers {
		n.truncated[l] = true
	}
	for _, l := range rep.Known {
		n.truncated[l] = false
	}
	return n
}

// latest returns the last epoch whose changes the member has of any chunk.
func (n *needs) latest() ashlar.Epoch { return max(n.since, max(n.resumePoint.Epoch, 1)-1) }

// of says what the member lacks of a chunk, beside ranges that it had in
// flight. See resumePoint for why that is all.
func (n *needs) of(k wire.ChunkKey) (out lacks) {
	missed, truncated := n.truncated[k.Layer]
	out.behind = lack{n.since, n.whole[k] || truncated}
	if n.differs[k] {
		out.behind.since--
	}
	if n.resumePoint.Epoch == 0 || keyLess(n.resumePoint.At, k) {
		return out
	}
	out.before = lack{max(n.since, n.resumePoint.Epoch-1), missed}
	if out.split = math.MaxUint32; k == n.resumePoint.At {
		out.split = n.resumePoint.Off
	}
	return out
}

// nothing tells that the member lacks nothing of a chunk that last changed in
// an epoch.
func (n *lacks) nothing(changed ashlar.Epoch) bool {
	has := func(l lack) bool { return !l.whole && changed <= l.since }
	return !n.missing && (n.split == 0 || has(n.before)) && (n.split == math.MaxUint32 || has(n.behind))
}

// overlap is how much of [off, off+n) is in regions.
func overlap(rs []chunkstore.Region, off, n uint32) (bytes uint32) {
	for _, r := range rs {
		lo, hi := max(r.Off, off), min(r.Off+r.Len, off+n)
		if lo < hi {
			bytes += hi - lo
		}
	}
	return bytes
}

// flagRegions sets the flag of each region in rs. It extends flags as far as that needs.
func flagRegions(flags []bool, rs []chunkstore.Region) []bool {
	for _, r := range rs {
		first, end := int(r.Off/ashlar.RegionSize), int((r.Off+r.Len)/ashlar.RegionSize)
		flags = append(flags, make([]bool, max(0, end-len(flags)))...)
		for i := first; i < end; i++ {
			flags[i] = true
		}
	}
	return flags
}

// flagged returns the regions whose flags are set, with neighbors joined.
func flagged(flags []bool) (rs []chunkstore.Region) {
	for i, set := range flags {
		if set && i > 0 && flags[i-1] {
			rs[len(rs)-1].Len += ashlar.RegionSize
		} else if set {
			rs = append(rs, chunkstore.Region{Off: uint32(i) * ashlar.RegionSize, Len: ashlar.RegionSize})
		}
	}
	return rs
}

// appendAligned appends ranges, widened to whole blocks, to a copy of regions.
func appendAligned(regions, extra []chunkstore.Region) []chunkstore.Region {
	const b = ashlar.BlockSize
	out := append([]chunkstore.Region(nil), regions...)
	for _, r := range extra {
		off := r.Off / b * b
		end := (uint64(r.Off) + uint64(r.Len) + b - 1) / b * b
		out = append(out, chunkstore.Region{Off: off, Len: uint32(min(end, ashlar.ChunkSizeMax)) - off})
	}
	return out
}

// intersect returns the parts of a that lie in b.
func intersect(a, b []chunkstore.Region) (out []chunkstore.Region) {
	for _, r := range b {
		out = append(out, chunkstore.Clip(a, r.Off, r.Off+r.Len)...)
	}
	return out
}
