package stripe

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"runtime"
	"sync"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/zstd"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Chunk describes the chunk of a stripe. The shards store it for recovery without replicas.
type Chunk struct {
	Key    wire.ChunkKey
	Size   uint32
	End    uint32 // of the chunk's data
	Origin wire.Origin
}

// Builder encodes one chunk.
type Builder struct {
	code     wire.Code
	zstd     *zstd.Encoder // nil without compression
	sizeHint int
	err      error

	layout  []byte
	units   [][]byte // the stream, in pieces of UnitSize
	length  int      // of the stream
	longest int      // compressed frame
	input   *xxhash.Digest
	scratch []byte
}

// Compressor compresses frames. The zero value is ready for concurrent use.
type Compressor struct {
	once sync.Once
	zstd *zstd.Encoder
	err  error
}

// compressorsMax bounds the frames that are compressed at once. Each needs more than 1 MiB of tables.
const compressorsMax = 8

func (c *Compressor) encoder() (*zstd.Encoder, error) {
	c.once.Do(func() {
		c.zstd, c.err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(min(runtime.GOMAXPROCS(0), compressorsMax)),
			zstd.WithWindowSize(ashlar.RegionSize), zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false))
	})
	return c.zstd, c.err
}

// NewBuilder returns an empty builder. c is nil for no compression. sizeHint is the expected amount of data in bytes.
func NewBuilder(code wire.Code, c *Compressor, sizeHint int) *Builder {
	b := &Builder{code: code, sizeHint: max(0, sizeHint), input: xxhash.New()}
	switch {
	case !code.Valid():
		b.err = fmt.Errorf("the code %v is not supported", code)
	case c != nil:
		b.zstd, b.err = c.encoder()
	}
	return b
}

// Add copies the data blocks of a region, which must follow the regions added so far. blocks is their bit mask,
// and data has these blocks without gaps. Finish reports any error.
func (b *Builder) Add(region int, blocks uint16, data []byte) {
	f := frame{blocks: blocks}
	if b.err == nil && (region < len(b.layout)/entrySize || region >= wire.LayoutMax/entrySize || len(data) != f.plainSize()) {
		b.err = fmt.Errorf("region %d is out of order, or its %d bytes do not match the mask %#x", region, len(data), blocks)
	}
	if b.err != nil || blocks == 0 {
		return
	}
	_, _ = b.input.Write(data) // never fails
	if b.zstd != nil {
		if b.scratch = b.zstd.EncodeAll(data, b.scratch[:0]); len(b.scratch) <= len(data)-len(data)/8 {
			data, f.compressed = b.scratch, uint16(len(b.scratch))
			b.longest = max(b.longest, len(data))
		}
	}
	b.layout = append(b.layout, make([]byte, region*entrySize-len(b.layout))...)
	b.layout = binary.LittleEndian.AppendUint16(b.layout, f.blocks)
	b.layout = binary.LittleEndian.AppendUint16(b.layout, f.compressed)
	b.appendToStream(data)
}

func (b *Builder) appendToStream(data []byte) {
	for len(data) > 0 {
		switch {
		case b.length == 0:
			b.units = append(b.units, make([]byte, 0, min(b.sizeHint, UnitSize)))
		case b.length%UnitSize == 0:
			b.units = append(b.units, make([]byte, 0, UnitSize))
		}
		unit := &b.units[len(b.units)-1]
		n := min(len(data), UnitSize-len(*unit))
		*unit, data = append(*unit, data[:n]...), data[n:]
		b.length += n
	}
}

// Finish calculates the parity and verifies the result. The builder must not be used afterwards.
func (b *Builder) Finish() (*Encoded, error) {
	if b.err == nil && b.length == 0 {
		b.err = errors.New("the chunk has no data")
	}
	if b.err != nil {
		return nil, ashlar.E("encode", ashlar.Invalid, "", b.err)
	}
	e, err := b.encode()
	if err == nil {
		err = e.verify(b.input.Sum64())
	}
	if err != nil {
		return nil, ashlar.E("encode", ashlar.Corrupt, "", err)
	}
	return e, nil
}

func (b *Builder) encode() (*Encoded, error) {
	coder, err := coderOf(b.code)
	if err != nil {
		return nil, err
	}
	k := int(b.code.Data)
	g := Geometry{k, roundUp(max((b.length+k-1)/k, b.longest), PageSize)}
	e := &Encoded{Code: b.code, Layout: b.layout, ShardSize: uint32(g.shardSize)}
	for row := range g.rows() {
		shards, unit := make([][]byte, b.code.Shards()), g.unit(row)
		if row < g.rows()-1 {
			copy(shards, b.units[row*k:][:k])
		} else {
			padded := make([]byte, k*unit)
			for i, u := range b.units[row*k:] {
				copy(padded[i*UnitSize:], u)
			}
			for p := range k {
				shards[p] = padded[p*unit:][:unit]
			}
		}
		for p := k; p < len(shards); p++ {
			shards[p] = make([]byte, unit)
		}
		if err := coder.Encode(shards); err != nil {
			return nil, err
		}
		e.rows = append(e.rows, shards)
	}
	b.units = nil
	// The hashes precede the verification, so the holders detect any later change of the memory.
	e.Hashes = make([][sha256.Size]byte, b.code.Shards())
	for p := range e.Hashes {
		h := sha256.New()
		for piece := range e.Pieces(p) {
			h.Write(piece)
		}
		h.Sum(e.Hashes[p][:0])
	}
	return e, nil
}

// Encoded is a stripe in memory.
type Encoded struct {
	Code      wire.Code
	Layout    []byte // for wire.StripeRef
	ShardSize uint32
	Hashes    [][sha256.Size]byte // of each shard, by position

	rows [][][]byte // by row and position
}

// Pieces returns the data of a shard in order. Each piece has whole pages, and less than 2*UnitSize bytes.
func (e *Encoded) Pieces(position int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, row := range e.rows {
			if !yield(row[position]) {
				return
			}
		}
	}
}

// Info returns the description that each shard stores.
func (e *Encoded) Info(c Chunk) wire.ShardInfo {
	return wire.ShardInfo{Chunk: c.Key, ChunkSize: c.Size, End: c.End, Origin: c.Origin, Hashes: e.Hashes, Layout: e.Layout}
}

// verify checks that the parity restores the data shards, and that these yield the input with the given hash.
func (e *Encoded) verify(input uint64) error {
	if err := e.verifyParity(); err != nil {
		return err
	}
	var d Decompressor
	ref := wire.StripeRef{ID: wire.StripeID{Set: 1, Code: e.Code, ShardSize: e.ShardSize}, Layout: e.Layout}
	g, output := GeometryOf(ref.ID), xxhash.New()
	blocks, pages := make([]byte, ashlar.RegionSize), []byte(nil)
	for region := range len(e.Layout) / entrySize {
		f := frameAt(e.Layout, region)
		if f.blocks == 0 {
			continue
		}
		plan, err := NewPlan(ref, uint32(region*ashlar.RegionSize), len(blocks))
		if err != nil {
			return err
		}
		pages = pages[:0]
		for x := range g.Extents(plan.Off, plan.Len) {
			row := min(x.Off/UnitSize, g.rows()-1)
			pages = append(pages, e.rows[row][x.Position][x.Off-row*UnitSize:][:x.Len]...)
		}
		if _, err := plan.Unpack(&d, blocks, pages, nil); err != nil {
			return err
		}
		for i := range regionBlocks {
			if f.has(i) {
				_, _ = output.Write(blocks[i*blockSize:][:blockSize]) // never fails
			}
		}
	}
	if output.Sum64() != input {
		return errors.New("the decoded stripe differs from the chunk")
	}
	return nil
}

// verifyParity decodes data shards of each row from every parity shard.
func (e *Encoded) verifyParity() error {
	k, n := int(e.Code.Data), e.Code.Shards()
	longest := len(e.rows[len(e.rows)-1][0])
	decoded, shards := make([]byte, min(k, n-k)*longest), make([][]byte, n)
	for _, row := range e.rows {
		for parity := k; parity < n; parity += k {
			count := min(k, n-parity)
			copy(shards, row)
			for p := range count {
				shards[p] = decoded[p*longest:][:len(row[p])]
			}
			want := uint16(1)<<count - 1
			if err := Reconstruct(e.Code, shards, (1<<k-1)&^want|want<<parity, want); err != nil {
				return err
			}
			for p := range count {
				if !bytes.Equal(shards[p], row[p]) {
					return errors.New("the parity does not restore the data")
				}
			}
		}
	}
	return nil
}
