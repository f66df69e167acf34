package stream

import (
	"bytes"
	"context"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

const (
	// readsAtOnce is the number of small files or pieces of data that a source reads concurrently.
	readsAtOnce = 32
	// readAhead limits the data of these reads until it is emitted.
	readAhead = 8 * DataMax
)

// pendingRead is a read whose records are not emitted yet.
type pendingRead struct {
	result chan []*Record
	size   int64 // its share of readAhead
}

// pipeline reads records concurrently and emits them in order.
type pipeline struct {
	group  *errgroup.Group
	start  Position
	queue  chan pendingRead
	memory *semaphore.Weighted
	item   uint64
	// salvages is set if unreadable data becomes Unreadable records, and is no error.
	salvages bool
}

// runPipeline emits the records that produce adds, from the position start on.
func runPipeline(ctx context.Context, start Position, emit func(*Record) error, produce func(context.Context, *pipeline) error) error {
	group, ctx := errgroup.WithContext(ctx)
	p := &pipeline{group: group, start: start, queue: make(chan pendingRead, readsAtOnce), memory: semaphore.NewWeighted(readAhead)}
	group.Go(func() error {
		defer close(p.queue)
		return produce(ctx, p)
	})
	group.Go(func() error {
		for pending := range p.queue {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case records := <-pending.result:
				for _, r := range records {
					if r.At.Before(start) {
						continue
					}
					if err := emit(r); err != nil {
						return err
					}
				}
				p.memory.Release(pending.size)
			}
		}
		return nil
	})
	return group.Wait()
}

// next returns the number of a new item.
func (p *pipeline) next() uint64 {
	p.item++
	return p.item
}

// add starts read, unless the stream resumes after its item.
func (p *pipeline) add(ctx context.Context, item uint64, read func() ([]*Record, error)) error {
	return p.addSized(ctx, item, 0, read)
}

// addSized is add for a read of size bytes of data.
func (p *pipeline) addSized(ctx context.Context, item uint64, size int64, read func() ([]*Record, error)) error {
	if item < p.start.Item {
		return nil
	}
	if err := p.memory.Acquire(ctx, size); err != nil {
		return err
	}
	result := make(chan []*Record, 1)
	select {
	case p.queue <- pendingRead{result, size}:
	case <-ctx.Done():
		return ctx.Err()
	}
	p.group.Go(func() error {
		records, err := read()
		if err == nil {
			result <- records
		}
		return err
	})
	return nil
}

// addRecord adds a record that needs no reading as a new item.
func (p *pipeline) addRecord(ctx context.Context, r Record) error {
	r.At.Item = p.next()
	return p.add(ctx, r.At.Item, func() ([]*Record, error) { return []*Record{&r}, nil })
}

// addRange adds the bytes [start, end) of a file or image to the item of file, which names the
// inode. Blocks of zeros become Zero records if zeros is set, and are omitted otherwise.
func (p *pipeline) addRange(ctx context.Context, file Record, start, end uint64, zeros bool, read func(p []byte, offset uint64) error) error {
	return p.addPieces(ctx, file, start, end, func(b []byte, offset uint64) ([]*Record, error) {
		return p.readPiece(file, b, offset, zeros, read)
	})
}

// addChanges is addRange for bytes that the receiver has in an older state. A backup also reads that
// state, because only it shows whether a record fills a hole or replaces stored data.
func (p *pipeline) addChanges(ctx context.Context, file Record, start, end uint64, read, readOlder func(p []byte, offset uint64) error) error {
	return p.addPieces(ctx, file, start, end, func(b []byte, offset uint64) ([]*Record, error) {
		records, err := p.readPiece(file, b, offset, true, read)
		if err != nil || !p.salvages {
			return records, err
		}
		older := make([]byte, len(b))
		if err := readOlder(older, offset); isUnreadable(err) {
			return records, nil // with the estimate of split
		} else if err != nil {
			return nil, err
		}
		for _, r := range records {
			r.Replaced = 0
			for _, stored := range split(file, older[r.Offset-offset:][:r.Size], r.Offset, false) {
				r.Replaced += stored.Size
			}
		}
		return records, nil
	})
}

// addPieces adds the records that read returns for each piece of [start, end). It passes a new buffer for the piece.
func (p *pipeline) addPieces(ctx context.Context, file Record, start, end uint64, read func(b []byte, offset uint64) ([]*Record, error)) error {
	if file.At.Item == p.start.Item {
		start = max(start, p.start.Offset)
	}
	for offset := start; offset < end && file.At.Item >= p.start.Item; offset += DataMax {
		size := int64(min(DataMax, end-offset))
		err := p.addSized(ctx, file.At.Item, size, func() ([]*Record, error) { return read(make([]byte, size), offset) })
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *pipeline) readPiece(file Record, b []byte, offset uint64, zeros bool, read func([]byte, uint64) error) ([]*Record, error) {
	if err := read(b, offset); p.salvages && isUnreadable(err) {
		return salvage(file, b, offset, zeros, read)
	} else if err != nil {
		return nil, err
	}
	return split(file, b, offset, zeros), nil
}

var zeroBlock [4096]byte

// split divides data into runs of blocks that are all zeros, and runs of other blocks.
func split(file Record, b []byte, offset uint64, zeros bool) (records []*Record) {
	var last *Record
	for at := 0; at < len(b); at += len(zeroBlock) {
		block, kind := b[at:min(at+len(zeroBlock), len(b))], Data
		if bytes.Equal(block, zeroBlock[:len(block)]) {
			kind = Zero
		}
		if last == nil || last.Kind != kind {
			start := offset + uint64(at)
			last = &Record{Kind: kind, At: Position{file.At.Item, start}, Inode: file.Inode, Offset: start}
			if kind == Data || zeros {
				records = append(records, last)
			}
		}
		if last.Size += uint64(len(block)); kind == Data {
			if last.Data = b[last.Offset-offset:][:last.Size]; zeros {
				last.Replaced = last.Size
			}
		}
	}
	return records
}
