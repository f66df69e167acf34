package repository

import (
	"context"
	"errors"
	"sync"

	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// loadHooks let a search observe the loading of a chain. Both may be nil.
type loadHooks struct {
	record func(*stream.Record)
	// loaded is called when the index shows the state of a backup.
	loaded func(*manifest) error
}

// load adds the records of a chain to the index. It fetches the indexes of the segments ahead of their use.
func (rd *Reader) load(ctx context.Context, chain []*manifest, hooks loadHooks) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	queue := make(chan *download, readsAtOnce-2) // the sender and the receiver each hold one more
	wg.Go(func() {
		defer close(queue)
		for _, m := range chain {
			for _, s := range m.Segments {
				d := &download{done: make(chan struct{})}
				wg.Go(func() {
					defer close(d.done)
					d.data, d.err = rd.repo.readIndex(ctx, m.Backup.ID, s)
				})
				select {
				case queue <- d:
				case <-ctx.Done():
					return
				}
			}
		}
	})
	for i, m := range chain {
		rd.index.incremental, rd.index.backupStart = rd.index.incremental || i > 0, rd.index.sequence+1
		for _, s := range m.Segments {
			d, ok := <-queue
			if !ok {
				return ctx.Err()
			}
			if <-d.done; d.err != nil {
				return d.err
			}
			if err := rd.addSegment(rd.repo.name(m.Backup.ID, s.Sum, segmentSuffix), d.data, hooks.record); err != nil {
				return err
			}
		}
		if hooks.loaded != nil {
			if err := rd.index.flush(); err != nil {
				return err
			}
			if err := hooks.loaded(m); err != nil {
				return err
			}
		}
	}
	return rd.index.flush()
}

func (rd *Reader) addSegment(object string, stored []byte, observe func(*stream.Record)) error {
	index, err := decrypt(object, stored, rd.identities)
	if err != nil {
		return err
	}
	number := uint32(len(rd.segments))
	blocks, err := decodeIndex(object, index, func(r *stream.Record, at location) error {
		if observe != nil {
			observe(r)
		}
		return rd.index.add(&item{Record: *r, segment: number, location: at})
	})
	if err != nil {
		return err
	}
	rd.index.addBlocks(number, blocks)
	rd.segments = append(rd.segments, indexedSegment{object, len(blocks)})
	return nil
}

// readIndex returns the stored index of a segment. If that is damaged or missing, it returns the copy.
func (r *Repository) readIndex(ctx context.Context, id string, s segment) ([]byte, error) {
	b, err := r.read(ctx, r.name(id, s.Sum, segmentSuffix), s.IndexOffset, s.Size-s.IndexOffset, s.IndexSum)
	if _, isDamage := errors.AsType[*Damage](err); isDamage && s.IndexCopy {
		if b, err := r.readIndexCopy(ctx, id, s); err == nil {
			return b, nil
		} else if _, isDamage := errors.AsType[*Damage](err); !isDamage {
			return nil, err
		}
	}
	return b, err
}

func (r *Repository) readIndexCopy(ctx context.Context, id string, s segment) ([]byte, error) {
	return r.read(ctx, r.name(id, s.IndexSum, indexSuffix), 0, s.Size-s.IndexOffset+1, s.IndexSum)
}
