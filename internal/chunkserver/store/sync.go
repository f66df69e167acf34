package store

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/flush"
)

// earlySyncShare selects the fraction of Sizes.Unsynced at which a sync starts in the background.
const earlySyncShare = 4

// frames tracks which large writes are durable. Their blocks, the frames, are in segments, and only
// their records are in the journal.
type frames struct {
	unsynced atomic.Uint64 // bytes

	mu       sync.Mutex // also guards group.frames, group.end and frameFile.written
	segments map[uint64]*frameFile
}

// frameFile is a segment with frames that may be unsynced.
type frameFile struct {
	number  uint64
	written uint64 // the end of the last record with a frame
	bytes   atomic.Uint64

	// syncs has the offset up to which the records' frames are durable. The record that says so ends at recorded.
	syncs    flush.Group
	recorded atomic.Uint64
}

// pendingSync is a segment, and the end of the last record whose frame must be synced.
type pendingSync struct {
	file *frameFile
	end  uint64
}

func (f *frames) unsyncedBytes() uint64 { return f.unsynced.Load() }

// add notes a transaction whose record ends at an offset.
func (f *frames) add(g *group, t *Txn, end uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	g.end = end
	t.frames(func(e *extent.Extent) {
		file := f.segments[e.Segment]
		if file == nil {
			file = &frameFile{number: e.Segment}
			f.segments[e.Segment] = file
		}
		file.written = max(file.written, end)
		f.unsynced.Add(e.Size())
		file.bytes.Add(e.Size())
		g.frames = append(slices.DeleteFunc(g.frames, func(p pendingSync) bool { return p.file == file }), pendingSync{file, end})
	})
}

// Sync makes all committed transactions of a group durable. Concurrent callers share the flushes.
func (s *Store) Sync(id ashlar.PGID) error {
	if err := s.Failed(); err != nil {
		return err
	}
	g := s.group(id)
	s.frames.mu.Lock()
	end, pending := g.end, slices.Clone(g.frames)
	s.frames.mu.Unlock()
	recorded, err := s.syncFrames(pending)
	if err != nil {
		return err
	}
	return s.fail(s.journal.Flush(max(end, recorded)))
}

// limitUnsynced waits for a sync if too many frames are unsynced. Before that, it starts one in the background.
func (s *Store) limitUnsynced() (err error) {
	switch bytes := s.frames.unsyncedBytes(); {
	case bytes > s.sizes.Unsynced:
		_, err = s.syncAllFrames()
	case bytes > s.sizes.Unsynced/earlySyncShare:
		signal(s.syncWakeups)
	}
	return err
}

// syncInBackground syncs the frames when limitUnsynced asks for it, until the store is closed or has failed.
func (s *Store) syncInBackground(ctx context.Context) {
	for s.Failed() == nil {
		select {
		case <-ctx.Done():
			return
		case <-s.syncWakeups:
		}
		if s.frames.unsyncedBytes() > s.sizes.Unsynced/earlySyncShare {
			_, _ = s.syncAllFrames() // an error stops the store
		}
	}
}

// syncAllFrames syncs the frames of all groups. It returns the end of the records that say so.
func (s *Store) syncAllFrames() (recorded uint64, err error) {
	s.frames.mu.Lock()
	var pending []pendingSync
	for _, file := range s.frames.segments {
		pending = append(pending, pendingSync{file, file.written})
	}
	s.frames.mu.Unlock()
	slices.SortFunc(pending, func(a, b pendingSync) int { return cmp.Compare(a.file.number, b.file.number) })
	return s.syncFrames(pending)
}

func (s *Store) syncFrames(pending []pendingSync) (recorded uint64, err error) {
	for _, p := range pending {
		if err := p.file.syncs.Reach(p.end, func() (uint64, error) { return s.syncFile(p.file) }); err != nil {
			return 0, s.fail(err)
		}
		recorded = max(recorded, p.file.recorded.Load())
	}
	return recorded, nil
}

// syncFile syncs a segment, and appends the record that says so. It returns the end of the records that the sync covers.
func (s *Store) syncFile(f *frameFile) (before uint64, err error) {
	// A frame is written before its record is appended, and counted afterwards.
	bytes, before := f.bytes.Swap(0), s.journal.End()
	if err := s.segments.Sync(f.number); err != nil {
		return 0, err
	}
	s.frames.unsynced.Add(-bytes)
	_, recorded, err := s.journal.Append(synced{f.number, before}.append(nil))
	if err == nil {
		f.recorded.Store(recorded)
	}
	return before, err
}

// forget stops tracking the frames of the records before an offset. They must be durable, with the records that say so.
func (f *frames) forget(groups []*group, before uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.segments, func(_ uint64, file *frameFile) bool {
		if file.written <= before {
			f.unsynced.Add(-file.bytes.Swap(0))
		}
		return file.written <= before
	})
	for _, g := range groups {
		g.frames = slices.DeleteFunc(g.frames, func(p pendingSync) bool { return p.end <= before })
	}
}
