package chunkstore

import (
	"math/bits"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// StripeSource is a chunk that is being encoded. It notices every change of the chunk, which a comparison of checksums would not.
type StripeSource struct {
	Info ChunkInfo
	// End is the offset after the last written byte.
	End uint32

	d       *Disk
	c       *chunk
	regs    []region
	commits uint64
}

// OpenStripeSource begins the encoding of a chunk. Close must follow.
func OpenStripeSource(d *Disk, k Key) (*StripeSource, error) {
	c, err := d.lockForWrite(k)
	if err != nil {
		return nil, err
	}
	regs, err := c.releasableRecords(d)
	if err != nil {
		d.unlock(c)
		return nil, err
	}
	defer c.wmu.Unlock()
	s := &StripeSource{d: d, c: c, regs: regs, commits: c.commits}
	s.Info = ChunkInfo{Key: k, ChangedEpoch: c.hdr.changed, ChunkSize: c.hdr.size, Origin: c.hdr.origin}
	for i := range regs {
		if regs[i].end > 0 {
			s.End = uint32(i)*ashlar.RegionSize + regs[i].end
		}
	}
	return s, nil
}

// Close lets the disk close the chunk.
func (s *StripeSource) Close() { s.d.handles.release(s.c) }

// Size returns the size of the chunk's data.
func (s *StripeSource) Size() int { return int(dataBytes(s.regs)) }

// Changed reports whether the chunk was written, renamed or removed since OpenStripeSource.
func (s *StripeSource) Changed() bool {
	s.c.wmu.Lock()
	defer s.c.wmu.Unlock()
	return s.c.state.Load() != opened || s.c.commits != s.commits
}

// Read verifies the chunk's data, and passes the data blocks of each region to add. It returns the blocks that
// may become cold, without their reference. The result counts only if Changed is false afterwards.
func (s *StripeSource) Read(add func(region int, blocks uint16, data []byte)) (*wire.ColdBlocks, error) {
	const step = verifyStep / ashlar.RegionSize
	sc := scratches.Get().(*scratch)
	defer sc.put()
	sc.strict = true
	masks, last, padded := make([]uint16, len(s.regs)), 0, false
	for first := 0; first < len(s.regs); first += step {
		regs := s.regs[first:min(first+step, len(s.regs))]
		if dataBytes(regs) == 0 {
			continue
		}
		buf := sc.bytes(len(regs) * ashlar.RegionSize)
		if _, err := s.d.view(s.c, uint32(first)*ashlar.RegionSize, uint32(len(buf)), buf, sc); err != nil {
			return nil, err
		}
		for i := range regs {
			mask, data, n := regs[i].blocksIn(Data), buf[i*ashlar.RegionSize:][:ashlar.RegionSize], 0
			for left := mask; left != 0; left, n = left&(left-1), n+block {
				b := bits.TrailingZeros16(left)
				if p := data[b*block:][:block]; p[block-1] != 0 || !isZero(p) {
					last, padded = (first+i)*perRegion+b, p[block-1] == 0
				}
				if n != b*block {
					copy(data[n:], data[b*block:][:block])
				}
			}
			if masks[first+i] = mask; mask != 0 {
				add(first+i, mask, data[:n])
			}
		}
	}
	if padded { // a restore of the metadata needs the exact end of the content, and cannot read stripes
		masks[last/perRegion] &^= 1 << (last % perRegion)
	}
	return describeBlocks(s.regs, masks), nil
}

// Cold returns the chunk's reference and its cold blocks.
func (s *StripeSource) Cold() *wire.ColdBlocks {
	ref, masks := s.c.reference(s.d), make([]uint16, len(s.regs))
	for i := 0; i < len(masks) && !ref.ID.IsZero(); i++ {
		masks[i] = s.regs[i].cold
	}
	out := describeBlocks(s.regs, masks)
	out.Ref = ref.StripeRef
	return out
}

func describeBlocks(regs []region, masks []uint16) *wire.ColdBlocks {
	out := new(wire.ColdBlocks)
	for i, mask := range masks {
		if mask != 0 {
			out.Masks = masks[:i+1]
		}
		for ; mask != 0; mask &= mask - 1 {
			b := bits.TrailingZeros16(mask)
			out.Fingerprints = append(out.Fingerprints, wire.Fingerprint{Sum: regs[i].sums[b], Hash: regs[i].hashes[b]})
		}
	}
	return out
}
