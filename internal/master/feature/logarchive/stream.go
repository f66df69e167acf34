package logarchive

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// batchBytes is the size at which a batch ends.
const batchBytes = 512 << 10

// BacklogBytes is how much of the log a master should cache at least, for the entries that are not archived yet.
const BacklogBytes = 2 * batchBytes

// stream sends the log to one disk.
type stream struct {
	a          *Archiver
	disk       wire.UUID
	addr, name string
	wake       chan struct{}
	stop       context.CancelFunc

	// Only the stream's goroutine changes these fields, with a.mu held.
	state wire.LogState
	err   error // it stays until the disk has caught up
}

func (a *Archiver) startStream(d *placement.Disk, n *placement.Node) *stream {
	ctx, stop := context.WithCancel(a.term.Context)
	s := &stream{a: a, disk: d.UUID, addr: n.Addr, name: n.Name + ":" + d.Path, wake: make(chan struct{}, 1), stop: stop}
	a.l.Go(func() { s.run(ctx) })
	return s
}

// isComplete reports whether the disk works, and continues the newest backup. a.mu must be held.
func (s *stream) isComplete() bool {
	backup := s.a.record.Backup
	return s.err == nil && s.state.First <= backup+1 && s.state.Last >= backup
}

// flush has the new entries sent.
func (s *stream) flush() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *stream) run(ctx context.Context) {
	a, retry := s.a, backoff.Backoff{Min: leader.RetryPause, Max: time.Second}
	for {
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}
		err := s.catchUp(ctx)
		first := err != nil && s.err == nil && ctx.Err() == nil
		a.mu.Lock()
		s.err = err
		a.mu.Unlock()
		if first {
			a.term.LogFailure("cannot archive the metadata log on "+s.name, err)
			a.changed.Notify()
		}
		if err == nil {
			retry.Reset()
		} else {
			retry.Wait(ctx, a.term.Clock)
		}
	}
}

// catchUp sends the entries that are applied now.
func (s *stream) catchUp(ctx context.Context) error {
	a := s.a
	a.mu.Lock()
	q := wire.AppendLog{Disk: s.disk, History: a.term.History, Backup: a.record.Backup}
	a.mu.Unlock()
	now := a.term.ClusterTime()
	if q.Leader = a.log.Position(); s.err != nil || s.state.Last == 0 {
		if err := s.send(ctx, q); err != nil { // an empty batch asks for the state
			return err
		}
	}
	for s.state.Last < q.Leader.Index {
		entries := s.nextEntries(q.Backup, q.Leader.Index)
		if len(entries) == 0 {
			return ashlar.E("read the Raft log", ashlar.NotReady, "", nil)
		}
		q.Batch = wire.LogBatch{First: entries[0].Index, Entries: make([]wire.LogEntry, len(entries))}
		for i, e := range entries {
			q.Batch.Entries[i] = wire.LogEntry{Term: e.Term, Data: e.Data}
		}
		if q.Batch.Next() > q.Leader.Index {
			q.Batch.Time = now
		}
		if err := s.send(ctx, q); err != nil {
			return err
		}
	}
	return nil
}

// nextEntries continues the disk's archive. If the leader no longer has the next entry, the disk gets a
// gap, after which it continues at the newest backup, at the other disks' end, or at the last entry.
func (s *stream) nextEntries(backup, last uint64) []consensus.Entry {
	s.a.mu.Lock()
	archived := s.a.archived
	s.a.mu.Unlock()
	for _, after := range []uint64{s.state.Last, backup, archived, last - 1} {
		if after == 0 || after < s.state.Last {
			continue
		}
		if entries := s.a.log.Committed(after+1, last, batchBytes); len(entries) > 0 {
			return entries
		}
	}
	return nil
}

func (s *stream) send(ctx context.Context, q wire.AppendLog) error {
	a, state := s.a, new(wire.LogState)
	if err := leader.CallNode(ctx, a.l, s.addr, &q, state); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.state = *state; state.Last > a.archived {
		close(a.advanced)
		a.archived, a.fastest, a.advanced = state.Last, s, make(chan struct{})
	}
	return nil
}
