package repository

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A segment is a sequence of blocks. Each block is compressed and encrypted on its own, so that a
// ranged read can fetch it. The last block is the index, and the others hold the data of records.
const (
	segmentMax = 64 << 20
	// A block is closed when it has reached blockTarget bytes. A segment is closed when its data or its index has
	// reached its target. The targets leave space for one more record.
	blockTarget = 1 << 20
	dataTarget  = 24 << 20
	indexTarget = 2 << 20
	plainMax    = 7<<20 + stream.RecordMax // the largest block before compression; older backups have indexes of 6 MiB
	blocksMax   = 1 << 10
	// blockFilesMax limits the files with data in one block, because damage to the block costs all of them.
	// Fewer would multiply the requests of a restore.
	blockFilesMax = 256
	// encodersAtOnce is the number of blocks of a segment that are compressed and encrypted concurrently.
	encodersAtOnce = 2
)

// segment is the public description of a segment.
type segment struct {
	Sum         string `json:"sum"`
	Size        int64  `json:"size"`
	IndexOffset int64  `json:"index_offset"`
	IndexSum    string `json:"index_sum"`
	// IndexCopy is set if the index is also stored as an object of its own. Backups before 0.12.0 lack that copy.
	IndexCopy bool `json:"index_copy,omitempty"`
	// Replaced and Cloned are the bytes of older data that the records remove and share.
	Replaced uint64 `json:"replaced,omitempty"`
	Cloned   uint64 `json:"cloned,omitempty"`
}

func (s segment) invalid() bool {
	sum, err := hex.DecodeString(s.Sum)
	return err != nil || len(sum) != sha256.Size || s.IndexOffset < 0 || s.IndexOffset >= s.Size || s.Size > segmentMax
}

// block locates a data block in its segment.
type block struct {
	offset, size uint32
	plain        uint32 // size before compression
	sum          [sha256.Size]byte
}

func codeBlocks(c *wire.Codec, blocks *[]block) {
	wire.List(c, blocks, blocksMax, func(c *wire.Codec, b *block) {
		wire.U32(c, &b.offset)
		wire.U32(c, &b.size)
		wire.U32(c, &b.plain)
		wire.Fixed(c, b.sum[:])
	})
}

var (
	compressor = sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderConcurrency(encodersAtOnce), zstd.WithWindowSize(2*blockTarget), zstd.WithLowerEncoderMem(true), zstd.WithZeroFrames(true))
	})
	decompressor = sync.OnceValues(func() (*zstd.Decoder, error) {
		return zstd.NewReader(nil, zstd.WithDecoderMaxMemory(plainMax))
	})
)

var errOtherKey = errors.New("the backup is encrypted for another key; use the private key of one of its recipients")

// decrypt returns the contents of a block of the given object.
func decrypt(object string, stored []byte, identities []age.Identity) ([]byte, error) {
	z, err := decompressor()
	if err != nil {
		return nil, err
	}
	r, err := age.Decrypt(bytes.NewReader(stored), identities...)
	if _, wrongKey := errors.AsType[*age.NoIdentityMatchError](err); wrongKey || len(identities) == 0 {
		return nil, ashlar.E("read backup", ashlar.Auth, object, errOtherKey)
	}
	var b []byte
	if err == nil {
		buffer := blockBuffer(len(stored) + bytes.MinRead)
		defer blockBuffers.Put(buffer)
		compressed := bytes.NewBuffer(buffer)
		if _, err = compressed.ReadFrom(r); err == nil {
			b, err = z.DecodeAll(compressed.Bytes(), nil)
		}
	}
	if err != nil {
		return nil, damaged(object, err.Error())
	}
	return b, nil
}

// location is the place of a record's data in its segment.
type location struct {
	block, offset uint32
}

// decodeIndex returns the data blocks of a segment, and calls f for each record. The data of the
// records fills the blocks in order.
func decodeIndex(object string, index []byte, f func(*stream.Record, location) error) ([]block, error) {
	var blocks []block
	var at location
	c := wire.Decoder(index)
	for codeBlocks(c, &blocks); c.Err() == nil && len(c.Bytes()) > 0; {
		r := new(stream.Record)
		r.Code(c)
		if err := errors.Join(c.Err(), r.Check()); err != nil {
			return nil, damaged(object, err.Error())
		}
		here := at
		if r.Kind == stream.Data {
			if int(at.block) >= len(blocks) || uint64(at.offset)+r.Size > uint64(blocks[at.block].plain) {
				return nil, damaged(object, "the index refers to data outside its block")
			}
			if at.offset += uint32(r.Size); at.offset == blocks[at.block].plain {
				at = location{block: at.block + 1}
			}
		}
		if err := f(r, here); err != nil {
			return nil, err
		}
	}
	if c.Err() != nil {
		return nil, damaged(object, c.Err().Error())
	}
	return blocks, nil
}

// readBlock fetches and decrypts one data block.
func (r *Repository) readBlock(ctx context.Context, object string, b block, identities []age.Identity) ([]byte, error) {
	stored, err := r.read(ctx, object, int64(b.offset), int64(min(b.size, segmentMax)), hex.EncodeToString(b.sum[:]))
	if err != nil {
		return nil, err
	}
	return b.open(object, stored, identities)
}

func (b block) open(object string, stored []byte, identities []age.Identity) ([]byte, error) {
	plain, err := decrypt(object, stored, identities)
	if err == nil && len(plain) != int(b.plain) {
		return nil, damaged(object, fmt.Sprintf("a block has %d bytes, not %d", len(plain), b.plain))
	}
	return plain, err
}
