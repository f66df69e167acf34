package chunkstore

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Extent returns the offset after the last written byte of the chunk, and the offset from which
// the layer below does not show.
func (c *ChunkFile) Extent() (end, cover uint32) {
	for i := range c.Regions() {
		if _, regionEnd, ok := c.Region(i); regionEnd > 0 {
			end = uint32(i)*ashlar.RegionSize + regionEnd
		} else if !ok {
			end = uint32(i+1) * ashlar.RegionSize // something was there
		}
	}
	cover = c.Info.ChunkSize
	for cover > 0 && c.State(int(cover/block)-1) != Absent {
		cover -= block
	}
	return end, cover
}

// endDespiteLostRecords is the end of Extent, but takes the end of a region with a lost record from its bytes.
func (c *ChunkFile) endDespiteLostRecords() uint32 {
	for i := range slices.Backward(c.regs) {
		_, end, ok := c.Region(i)
		if !ok {
			end = c.bytesEnd(i)
		}
		if end > 0 {
			return uint32(i)*ashlar.RegionSize + end
		}
	}
	return 0
}

// bytesEnd returns the offset in a region after its last byte that is not zero. An unreadable or released region counts as full.
func (c *ChunkFile) bytesEnd(region int) uint32 {
	b, err := readPart(c.r, dataOff(c.Info.ChunkSize)+int64(region)*ashlar.RegionSize, ashlar.RegionSize)
	if err != nil || c.ref.wasReleased(region) {
		return ashlar.RegionSize
	}
	return uint32(len(bytes.TrimRight(b, "\x00")))
}

// Summary describes a chunk of a disk that serves no writes. It has only the key if the chunk's file
// is missing or unreadable, because another replica may still repair it. ok is false if the creation
// of the chunk was interrupted.
func (d *Disk) Summary(k Key) (s wire.ChunkSummary, ok bool) {
	s.ChunkKey = k.inGroup()
	name := d.chunkPath(k)
	st, err := d.fs.Stat(name)
	if err != nil {
		return s, true
	}
	f, err := d.fs.Open(name)
	if err != nil {
		return s, true
	}
	defer f.Close()
	c, err := d.readChunkFile(f, k)
	if err != nil {
		interrupted := errors.Is(err, ErrUnborn) && d.IsSuspect(k) && !hadHeader(f) && d.isUnborn(k)
		return s, !interrupted
	}
	s.Size, s.Origin, s.Modified = c.Info.ChunkSize, c.Info.Origin, st.ModTime().UnixNano()
	s.End, s.Cover = c.Extent()
	if s.LostRecords = slices.Contains(c.broken, true); s.LostRecords {
		s.End = c.endDespiteLostRecords()
	}
	// A merge can leave the stored end behind the zero blocks of a truncation.
	if s.End > 0 && s.End%block == 0 && c.State(int(s.End/block)-1) == Zero {
		s.End = c.contentEnd()
	}
	return s, true
}

// ContentEnd returns the offset after the last byte of a chunk that is not zero. It is 0 if the chunk is
// unreadable. The disk must serve no writes.
func (d *Disk) ContentEnd(k Key) uint32 {
	f, err := d.fs.Open(d.chunkPath(k))
	if err != nil {
		return 0
	}
	defer f.Close()
	c, err := d.readChunkFile(f, k)
	if err != nil {
		return 0
	}
	return c.contentEnd()
}

// readChunkFile is OpenChunkFile with the checks that need the disk's records.
func (d *Disk) readChunkFile(f io.ReaderAt, k Key) (*ChunkFile, error) {
	c, err := OpenChunkFile(f, d.chunkPath(k))
	if err != nil {
		return nil, err
	}
	if err := d.checkPlace(k, c.Info.Key); err != nil {
		return nil, err
	}
	c.markLostRecords(d.catalog.about(k).bounds)
	return c, nil
}

// contentEnd implements ContentEnd. A damaged block counts up to the stored end if that is inside the
// block, and otherwise as one byte.
func (c *ChunkFile) contentEnd() uint32 {
	p := make([]byte, block)
	for b := c.Regions()*perRegion - 1; b >= 0; b-- {
		_, stored, ok := c.Region(b / perRegion)
		if !ok && b%perRegion == 0 {
			if n := c.bytesEnd(b / perRegion); n > 0 {
				return uint32(b)*block + n
			}
		}
		if state := c.State(b); !ok || state == Absent || state == Zero {
			continue
		}
		n := uint32(1)
		if c.IsCold(b) { // the last block with content stays on the disk if it ends with a zero
			if n = block; c.regs[b/perRegion].sums[b%perRegion] == checksum.Zero {
				n = 0
			}
		} else if c.ReadBlock(b, p) {
			n = uint32(len(bytes.TrimRight(p, "\x00")))
		} else if int(stored/block) == b%perRegion {
			n = max(n, stored%block)
		}
		if n > 0 {
			return uint32(b)*block + n
		}
	}
	return 0
}

// History returns the highest history number of the cluster that the disk has seen.
func (d *Disk) History() ashlar.History {
	d.idMu.Lock()
	defer d.idMu.Unlock()
	return d.id.history
}
