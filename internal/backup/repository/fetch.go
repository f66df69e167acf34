package repository

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

const (
	// readsAtOnce is the number of concurrent requests to the store. A restore also keeps this
	// number of recently used blocks in memory.
	readsAtOnce = 32
	// readAhead limits the memory of the records and blocks that wait for the receiver.
	readAhead = 48 << 20
	// recordMemory is the memory of a waiting record, without its data and extended attributes.
	recordMemory = 1 << 10
)

// blockID names a data block of a chain.
type blockID struct{ segment, block uint32 }

// download is a block that is being fetched. data and err are valid once done is closed.
type download struct {
	id   blockID
	done chan struct{}
	data []byte
	err  error
}

// step is a record on its way to the receiver.
type step struct {
	*item
	from   *download // nil unless the record waits for its data
	memory int64
}

// fetcher adds the data to the records of a walk. It runs ahead of the receiver, and fetches each block once.
type fetcher struct {
	*Reader
	group   *errgroup.Group
	recent  []*download // the most recently used is last
	damaged map[blockID]*download
	uses    [][]uint32 // by segment and block: the records still to come; nil if the blocks are used in sequence
	spill   spill
}

// Send implements [stream.Source]. It fetches only the blocks that hold current data of the selected
// files. In place of damaged data it emits Unreadable records. Before start it omits only the contents
// of files, so that the receiver learns the directories and links.
func (rd *Reader) Send(ctx context.Context, start stream.Position, emit func(*stream.Record) error) error {
	group, ctx := errgroup.WithContext(ctx)
	f := &fetcher{Reader: rd, group: group, damaged: map[blockID]*download{}}
	defer f.spill.close()
	steps, memory := make(chan step, readAhead/recordMemory), semaphore.NewWeighted(readAhead)
	var walkErr error // is reported after the records that precede it
	group.Go(func() error {
		defer close(steps)
		if walkErr = f.countUses(ctx, start); walkErr != nil {
			return nil
		}
		walkErr = rd.walk(ctx, start, func(it *item) error {
			s, err := f.prepare(ctx, it)
			if err == nil {
				err = memory.Acquire(ctx, s.memory)
			}
			if err == nil {
				steps <- s // never waits, because each step takes memory
			}
			return err
		})
		return nil
	})
	group.Go(func() error {
		for s := range steps {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := s.complete(); err != nil {
				return err
			}
			if err := emit(&s.Record); err != nil {
				return err
			}
			memory.Release(s.memory)
		}
		return walkErr
	})
	return group.Wait()
}

// complete waits for the data of a record.
func (s step) complete() error {
	if s.from == nil {
		return nil
	}
	<-s.from.done
	if d, ok := errors.AsType[*Damage](s.from.err); ok {
		s.Kind, s.Cause = stream.Unreadable, d
	} else if s.from.err != nil {
		return s.from.err
	} else {
		s.Data = s.from.data[s.offset:][:s.Size:s.Size]
	}
	return nil
}

// countUses walks the index in advance, unless the walk follows the order of the store.
func (f *fetcher) countUses(ctx context.Context, start stream.Position) error {
	if !f.index.incremental && !f.index.hasClones {
		return nil
	}
	f.uses = make([][]uint32, len(f.segments))
	return f.walk(ctx, start, func(it *item) error {
		if it.Kind == stream.Data {
			if f.uses[it.segment] == nil {
				f.uses[it.segment] = make([]uint32, f.segments[it.segment].blocks)
			}
			f.uses[it.segment][it.block]++
		}
		return ctx.Err()
	})
}

// prepare finds the data of a record, or starts to fetch it.
func (f *fetcher) prepare(ctx context.Context, it *item) (s step, err error) {
	s = step{item: it, memory: recordMemory + int64(len(it.Target))}
	for _, x := range it.Xattrs {
		s.memory += int64(len(x.Name) + len(x.Value))
	}
	if it.Kind != stream.Data {
		return s, nil
	}
	id := blockID{it.segment, it.block}
	if f.uses != nil {
		f.uses[id.segment][id.block]--
	}
	if f.spill.has(id) {
		s.memory += int64(it.Size)
		it.Data, err = f.spill.read(id, it.offset, it.Size, !f.needed(id))
		return s, err
	}
	if s.from = f.damaged[id]; s.from != nil {
		return s, nil
	}
	if i := slices.IndexFunc(f.recent, func(d *download) bool { return d.id == id }); i >= 0 {
		s.from = f.recent[i]
		f.recent = append(slices.Delete(f.recent, i, i+1), s.from)
		return s, nil
	}
	blocks, err := f.index.blocks(id.segment)
	if err != nil {
		return s, err
	}
	s.from = f.fetch(ctx, id, blocks[id.block])
	s.memory += int64(min(blocks[id.block].plain, plainMax))
	return s, nil
}

func (f *fetcher) needed(id blockID) bool { return f.uses != nil && f.uses[id.segment][id.block] > 0 }

// fetch starts a download. It first evicts the least recently used block, which limits the requests in flight.
func (f *fetcher) fetch(ctx context.Context, id blockID, b block) *download {
	if len(f.recent) == readsAtOnce {
		old := f.recent[0]
		f.recent = slices.Delete(f.recent, 0, 1)
		switch <-old.done; {
		case !f.needed(old.id):
		case old.err != nil:
			f.damaged[old.id] = old
		default:
			f.spill.add(old.id, old.data)
		}
	}
	d := &download{id: id, done: make(chan struct{})}
	f.recent = append(f.recent, d)
	f.group.Go(func() error {
		defer close(d.done)
		d.data, d.err = f.repo.readBlock(ctx, f.segments[id.segment].object, b, f.identities)
		return nil
	})
	return d
}
