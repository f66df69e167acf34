package stripe

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	blockSize    = ashlar.BlockSize
	regionBlocks = ashlar.RegionSize / blockSize
	// entrySize is the length of one region's entry in a layout.
	entrySize = 4
)

// frame is the stored form of one region.
type frame struct {
	blocks     uint16 // bit mask of the region's blocks that the frame has
	compressed uint16 // length after compression, or 0
}

// frameAt returns the frame of a region. The regions after the end of a layout are empty.
func frameAt(layout []byte, region int) frame {
	if len(layout) < (region+1)*entrySize {
		return frame{}
	}
	e := layout[region*entrySize:]
	return frame{binary.LittleEndian.Uint16(e), binary.LittleEndian.Uint16(e[2:])}
}

func (f frame) has(block int) bool { return f.blocks&(1<<block) != 0 }

// offset returns the offset of a block in the uncompressed frame.
func (f frame) offset(block int) int { return bits.OnesCount16(f.blocks&(1<<block-1)) * blockSize }

func (f frame) plainSize() int { return bits.OnesCount16(f.blocks) * blockSize }

func (f frame) storedSize() int {
	if f.compressed != 0 {
		return int(f.compressed)
	}
	return f.plainSize()
}

// HasBlock reports whether a stripe contains a block of its chunk.
func HasBlock(layout []byte, block int) bool {
	return frameAt(layout, block/regionBlocks).has(block % regionBlocks)
}

// DataBytes returns the uncompressed size of the blocks that a stripe contains.
func DataBytes(layout []byte) (n int) {
	for region := range len(layout) / entrySize {
		n += frameAt(layout, region).plainSize()
	}
	return n
}

// Plan says which part of the stream contains a range of the chunk.
type Plan struct {
	// Off and Len are whole pages of the stream. Len is 0 if the stripe has none of the blocks.
	Off, Len int
	// Direct says that these pages equal the blocks, so Unpack is not needed.
	Direct bool

	layout      []byte
	first, last int // blocks of the chunk; last is excluded
	frameOff    int // stream offset of the first block's frame
}

// NewPlan locates n bytes of a chunk from offset off. Both must be multiples of the block size.
func NewPlan(ref wire.StripeRef, off uint32, n int) (Plan, error) {
	if off%blockSize != 0 || n%blockSize != 0 || int64(off)+int64(n) > ashlar.ChunkSizeMax {
		return Plan{}, ashlar.E("read", ashlar.Invalid, ref.ID.String(), fmt.Errorf("%d bytes at offset %d are not whole blocks of a chunk", n, off))
	}
	p := Plan{layout: ref.Layout, first: int(off / blockSize), last: (int(off) + n) / blockSize, Direct: true}
	for region := range p.first / regionBlocks {
		p.frameOff += frameAt(p.layout, region).storedSize()
	}
	start, end := -1, 0
	p.eachBlock(func(_ int, f frame, at, n int) {
		p.Direct = p.Direct && n > 0 && f.compressed == 0 && at%PageSize == 0
		if n > 0 && start < 0 {
			start = at
		}
		if n > 0 {
			end = at + n
		}
	})
	if !Valid(ref.ID) || len(ref.Layout)%entrySize != 0 || end > GeometryOf(ref.ID).Size() {
		return Plan{}, ashlar.E("read", ashlar.Corrupt, ref.ID.String(), errors.New("the layout does not match the stripe"))
	}
	if start >= 0 {
		p.Off = start / PageSize * PageSize
		p.Len = roundUp(end, PageSize) - p.Off
	}
	return p, nil
}

// eachBlock visits the plan's blocks with the stream range that each needs. n is 0 for an absent block.
func (p *Plan) eachBlock(visit func(block int, f frame, at, n int)) {
	frameOff := p.frameOff
	for block := p.first; block < p.last; block++ {
		f, i := frameAt(p.layout, block/regionBlocks), block%regionBlocks
		switch {
		case !f.has(i):
			visit(block, f, 0, 0)
		case f.compressed != 0:
			visit(block, f, frameOff, f.storedSize())
		default:
			visit(block, f, frameOff+f.offset(i), blockSize)
		}
		if i == regionBlocks-1 {
			frameOff += f.storedSize()
		}
	}
}

// Unpack copies the blocks from the plan's pages of the stream to dst. lost has the indexes of the pages
// whose content is unknown. Unpack returns the indexes of the blocks in dst that it could not fill, and zeroes them.
func (p *Plan) Unpack(d *Decompressor, dst, pages []byte, lost []int) (missing []int, err error) {
	isLost := make([]bool, p.Len/PageSize)
	for _, page := range lost {
		isLost[page] = true
	}
	buf := regionBuffers.Get().(*[ashlar.RegionSize]byte)
	defer regionBuffers.Put(buf)
	buffered := -1 // the region in buf
	p.eachBlock(func(block int, f frame, at, n int) {
		out := dst[(block-p.first)*blockSize:][:blockSize]
		at -= p.Off
		available := n > 0 && err == nil
		for page := at / PageSize; available && page*PageSize < at+n; page++ {
			available = !isLost[page]
		}
		switch {
		case !available:
			clear(out)
			missing = append(missing, block-p.first)
		case f.compressed == 0:
			copy(out, pages[at:])
		default:
			if region := block / regionBlocks; region != buffered {
				buffered, err = region, d.decompress(buf[:f.plainSize()], pages[at:at+n])
			}
			copy(out, buf[f.offset(block%regionBlocks):])
		}
	})
	return missing, err
}

var regionBuffers = sync.Pool{New: func() any { return new([ashlar.RegionSize]byte) }}

// Decompressor decompresses frames. The zero value is ready for concurrent use.
type Decompressor struct {
	once sync.Once
	zstd *zstd.Decoder
	err  error
}

// decompress fills dst exactly.
func (d *Decompressor) decompress(dst, src []byte) error {
	d.once.Do(func() {
		d.zstd, d.err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(runtime.GOMAXPROCS(0)), zstd.WithDecoderMaxMemory(ashlar.RegionSize))
	})
	if d.err != nil {
		return d.err
	}
	out, err := d.zstd.DecodeAll(src, dst[:0])
	if err == nil && len(out) != len(dst) {
		err = fmt.Errorf("the frame has %d bytes instead of %d", len(out), len(dst))
	}
	if err != nil {
		return ashlar.E("decompress", ashlar.Corrupt, "", err)
	}
	copy(dst, out) // in case the decoder has moved its output
	return nil
}
