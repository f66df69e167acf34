// Package batch changes the segments and the index of a chunk store together. A batch writes blocks and
// their checksums, syncs them, and then commits an edit of the index that references them.
package batch

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
)

const (
	// inlineBlocksMax is the size of the largest extent whose checksums are in the index.
	inlineBlocksMax = 16
	// unsyncedSegmentsMax bounds the files that a batch keeps open.
	unsyncedSegmentsMax = 256
)

// Disk is what batches change. Only one batch may exist at a time.
type Disk struct {
	Index    *index.Index
	Segments *segment.Files
	// Writer appends the blocks of all batches.
	Writer *segment.Writer
	// Retry calls a write until it does not fail for lack of space.
	Retry func(write func() error) error

	buffer []byte
}

// Batch is one commit. After an error it does nothing more, and Commit returns that error.
type Batch struct {
	*index.Edit
	disk *Disk
	err  error

	// buffered is the address of the appended blocks in disk.buffer.
	buffered struct{ segment, offset uint64 }
	sums     map[uint64][]byte // to append, by segment
	written  map[uint64]bool   // the segments to sync
}

// Begin starts a batch.
func (d *Disk) Begin() *Batch {
	d.buffer = d.buffer[:0]
	return &Batch{Edit: d.Index.NewEdit(), disk: d, sums: map[uint64][]byte{}, written: map[uint64]bool{}}
}

// Check makes Commit fail if err is not nil.
func (b *Batch) Check(err error) { b.err = cmp.Or(b.err, err) }

// Err returns the batch's error.
func (b *Batch) Err() error { return cmp.Or(b.err, b.Edit.Err()) }

func (b *Batch) write(f func() error) {
	if b.err == nil {
		b.err = b.disk.Retry(f)
	}
}

// Append gives an extent with checksums a new address. A Cold extent has no blocks.
func (b *Batch) Append(e *extent.Extent, blocks []byte) {
	b.write(func() (err error) {
		e.Segment, e.Offset, err = b.disk.Writer.Allocate(uint64(len(blocks)))
		return err
	})
	buffered := uint64(len(b.disk.buffer))
	if buffered >= extent.DataMax || e.Segment != b.buffered.segment || e.Offset != b.buffered.offset+buffered {
		b.flushBuffer()
		b.buffered.segment, b.buffered.offset = e.Segment, e.Offset
	}
	b.disk.buffer = append(b.disk.buffer, blocks...)
	if b.Adopt(e); b.Segment(e.Segment).SumsEnd+uint64(len(b.sums[e.Segment])) > segment.SumsLimit {
		b.disk.Writer.CloseSegment()
	}
}

func (b *Batch) flushBuffer() {
	if len(b.disk.buffer) > 0 {
		b.written[b.buffered.segment] = true
		b.write(func() error { return b.disk.Writer.Write(b.buffered.segment, b.disk.buffer, b.buffered.offset) })
	}
	b.disk.buffer = b.disk.buffer[:0]
}

// Adopt counts an extent whose blocks are new in their segment. A long one moves its checksums there.
func (b *Batch) Adopt(e *extent.Extent) {
	row := b.Segment(e.Segment)
	if row.Total += uint64(e.Blocks()); e.Blocks() > inlineBlocksMax {
		e.Ref = extent.Ref{Hash: e.Sums.Hash(), Offset: uint32(row.SumsEnd) + uint32(len(b.sums[e.Segment])), Blocks: uint16(e.Blocks())}
		b.sums[e.Segment], e.Sums = append(b.sums[e.Segment], e.Sums...), nil
	}
}

// Overwrite writes blocks at the address of an extent. It returns false if the segment has vanished.
func (b *Batch) Overwrite(e *extent.Extent, blocks []byte) (ok bool) {
	b.write(func() error {
		err := b.disk.Segments.Overwrite(e.Segment, blocks, e.Offset)
		if ok = err == nil; ok {
			b.written[e.Segment] = true
		}
		return ignoreVanished(err)
	})
	if len(b.written) > unsyncedSegmentsMax {
		b.sync()
	}
	return ok
}

func (b *Batch) sync() {
	for _, number := range slices.Sorted(maps.Keys(b.written)) {
		b.write(func() error { return ignoreVanished(b.disk.Segments.Sync(number)) })
	}
	clear(b.written)
}

// ignoreVanished hides the error for a segment whose file is gone. Its blocks are damaged, like those of a bad sector.
func ignoreVanished(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Commit makes the batch durable.
func (b *Batch) Commit() error {
	b.flushBuffer()
	for _, number := range slices.Sorted(maps.Keys(b.sums)) {
		row := b.Segment(number)
		b.written[number] = true
		b.write(func() error {
			end, err := b.disk.Segments.AppendSums(number, row.SumsEnd, b.sums[number])
			if err == nil {
				row.SumsEnd = end
			}
			return ignoreVanished(err)
		})
	}
	b.sync()
	spans := b.disk.Writer.Spans()
	for _, span := range spans {
		b.Grow(span)
	}
	if b.write(b.Edit.Commit); b.err == nil {
		b.disk.Writer.Forget(spans)
	}
	return b.err
}
