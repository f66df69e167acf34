package repository

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"slices"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/sys/bufpool"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// blockBuffers holds the buffers of the blocks that are being built, encoded or decrypted.
var blockBuffers = bufpool.New(blockTarget+stream.DataMax, blockSlack)

// blockSlack keeps a block that slightly exceeds blockTarget out of the next size class, which is twice as large.
const blockSlack = 64 << 10

// blockBuffer returns an empty buffer of blockBuffers with at least the given capacity.
func blockBuffer(size int) []byte { return blockBuffers.Get(max(size-blockSlack, 0))[:0] }

// segmentBuilder collects records in memory. It encodes (compresses and encrypts) its blocks in the background.
type segmentBuilder struct {
	recipients []age.Recipient
	data       []byte // of the open block
	files      int    // with data in the open block
	lastFile   ashlar.Inode
	records    []byte
	progress   Progress
	summary    segment // the fields that depend on the records
	unreadable []stream.Range

	// encoding has a channel for each of the last blocks, which is closed when the block is in out.
	// The other fields belong to the goroutine of the first block that is not.
	encoding []chan struct{}
	out      []byte
	blocks   []block
	err      error
}

func (b *segmentBuilder) add(r *stream.Record) error {
	encoded, err := r.Encode()
	if err != nil {
		return err
	}
	b.records = append(b.records, encoded...)
	b.progress.Bytes += uint64(len(r.Data))
	if r.Kind == stream.Attributes {
		b.progress.Files++
	}
	if b.summary.Replaced += r.Replaced; r.Kind == stream.Clone {
		b.summary.Cloned += r.Size
	}
	switch {
	case len(r.Data) == 0:
		return nil
	case b.data == nil:
		b.data, b.files = blockBuffer(blockTarget+stream.DataMax), 1
	case r.Inode != b.lastFile:
		b.files++
	}
	b.data, b.lastFile = append(b.data, r.Data...), r.Inode
	if len(b.data) >= blockTarget || b.files == blockFilesMax {
		b.closeBlock()
	}
	return nil
}

// full counts data before compression, which bounds the work that an interruption loses.
// Its two limits also keep a segment far below blocksMax, because each closed block uses up a share of one.
func (b *segmentBuilder) full(dataMax uint64) bool {
	return b.progress.Bytes >= dataMax || len(b.records) >= indexTarget
}

func (b *segmentBuilder) closeBlock() {
	if len(b.encoding) == encodersAtOnce {
		<-b.encoding[0]
		b.encoding = b.encoding[1:]
	}
	plain, previous, done := b.data, b.encoding, make(chan struct{})
	b.data, b.encoding = nil, append(b.encoding, done)
	go func() {
		defer close(done)
		stored, err := encodeBlock(plain, b.recipients)
		defer blockBuffers.Put(stored)
		blockBuffers.Put(plain)
		sum := sha256.Sum256(stored)
		for _, c := range previous {
			<-c
		}
		if len(b.blocks) == 1 { // most segments with a second block become full
			b.out = slices.Grow(b.out, dataTarget+2*blockTarget)
		}
		b.blocks = append(b.blocks, block{uint32(len(b.out)), uint32(len(stored)), uint32(len(plain)), sum})
		b.out, b.err = append(b.out, stored...), cmp.Or(b.err, err)
	}()
}

// encodeBlock compresses and encrypts a block. It returns a buffer of blockBuffers.
func encodeBlock(plain []byte, recipients []age.Recipient) ([]byte, error) {
	z, err := compressor()
	if err != nil {
		return nil, err
	}
	const overhead = 4 << 10 // of age with a few recipients
	compressed := z.EncodeAll(plain, blockBuffer(z.MaxEncodedSize(len(plain))))
	defer blockBuffers.Put(compressed)
	out := bytes.NewBuffer(blockBuffer(len(compressed) + overhead))
	w, err := age.Encrypt(out, recipients...)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(compressed)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}

// wait returns when no block is being encoded.
func (b *segmentBuilder) wait() {
	for _, c := range b.encoding {
		<-c
	}
}

// finish appends the index and returns the segment.
func (b *segmentBuilder) finish() (segment, []byte, error) {
	if len(b.data) > 0 {
		b.closeBlock()
	}
	b.wait()
	c := wire.Encoder(nil)
	codeBlocks(c, &b.blocks)
	index, err := encodeBlock(append(c.Bytes(), b.records...), b.recipients)
	if err = cmp.Or(b.err, c.Err(), err); err != nil {
		return segment{}, nil, err
	}
	out, offset := append(b.out, index...), len(b.out)
	b.out, b.records, b.progress.Stored = nil, nil, uint64(len(out))
	s := b.summary
	s.Sum, s.Size, s.IndexOffset, s.IndexSum = sumOf(out), int64(len(out)), int64(offset), sumOf(index)
	return s, out, nil
}
