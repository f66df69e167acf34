package repository

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// uploadsAtOnce is the number of segments that a backup holds in memory, including the open segment.
// They are most of its memory.
const uploadsAtOnce = 2

// uploader stores the segments of one backup concurrently.
type uploader struct {
	repo    *Repository
	id      string
	group   *errgroup.Group
	slots   chan struct{}
	uploads []*upload // in the order of the stream
	stored  atomic.Uint64
}

// upload is one segment. Its receipt is valid once built is closed.
type upload struct {
	built   chan struct{}
	receipt receipt
}

// adopt adds a segment that an earlier run has stored.
func (u *uploader) adopt(r receipt) {
	done := &upload{make(chan struct{}), r}
	close(done.built)
	u.uploads = append(u.uploads, done)
	u.stored.Add(r.Progress.Stored)
}

// reserve waits until the backup may build another segment. The end of that segment's upload frees the slot.
func (u *uploader) reserve(ctx context.Context) error {
	select {
	case u.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// start stores a segment in the background. Unless next is nil, it then stores a receipt with that position.
func (u *uploader) start(ctx context.Context, b *segmentBuilder, next *stream.Position) {
	var previous *upload
	if n := len(u.uploads); n > 0 {
		previous = u.uploads[n-1]
	}
	this := &upload{built: make(chan struct{})}
	u.uploads = append(u.uploads, this)
	u.group.Go(func() error {
		err := u.store(ctx, b, this)
		if <-u.slots; err != nil || next == nil {
			return err
		}
		r := this.receipt
		if r.Next = *next; previous != nil {
			<-previous.built
			if r.Previous = previous.receipt.Segment.Sum; r.Previous == "" {
				return nil // the previous upload reports its failure; this is not the first segment
			}
		}
		_, err = u.repo.writeJSON(ctx, u.id, receiptSuffix, r)
		return err
	})
}

func (u *uploader) store(ctx context.Context, b *segmentBuilder, this *upload) error {
	s, data, err := b.finish()
	s.IndexCopy = true
	this.receipt = receipt{Segment: s, Progress: b.progress, Unreadable: b.unreadable}
	if close(this.built); err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return u.repo.store.Create(ctx, u.repo.name(u.id, s.Sum, segmentSuffix), data) })
	group.Go(func() error {
		return u.repo.store.Create(ctx, u.repo.name(u.id, s.IndexSum, indexSuffix), data[s.IndexOffset:])
	})
	if err := group.Wait(); err != nil {
		return err
	}
	u.stored.Add(uint64(s.Size))
	return nil
}
