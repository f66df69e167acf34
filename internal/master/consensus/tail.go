package consensus

import (
	"errors"
	"math"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/ashlarfs/ashlar/internal/master/consensus/wal"
)

// storage is the log as raft reads it. Only its tail is in memory: the entries that are not
// committed, and the most recent committed ones. Older entries are read from the disk.
type storage struct {
	tail  *raft.MemoryStorage
	disk  *wal.Index
	mark  atomic.Pointer[Position] // the log begins above it
	conf  *raftpb.ConfState        // as of the applied index at start
	n     *Node
	bytes int64 // size of the tail; only the append goroutine uses it
}

var _ raft.Storage = (*storage)(nil)

func (s *storage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	hs, _, err := s.tail.InitialState()
	return hs, s.conf, err
}

func (s *storage) FirstIndex() (uint64, error) { return s.mark.Load().Index + 1, nil }

func (s *storage) LastIndex() (uint64, error) { return s.tail.LastIndex() }

func (s *storage) Term(index uint64) (uint64, error) {
	switch mark := s.mark.Load(); {
	case index < mark.Index:
		return 0, raft.ErrCompacted
	case index == mark.Index:
		return mark.Term, nil
	}
	term, err := s.tail.Term(index)
	if errors.Is(err, raft.ErrCompacted) {
		if term, ok := s.disk.Term(index); ok {
			return term, nil
		}
	}
	return term, err
}

// Entries implements raft.Storage. If the disk cannot be read, a follower gets a checkpoint
// instead of the entries. This member stops only if it has not applied them itself.
func (s *storage) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if lo <= s.mark.Load().Index {
		return nil, raft.ErrCompacted
	}
	entries, err := s.tail.Entries(lo, hi, maxSize)
	if !errors.Is(err, raft.ErrCompacted) {
		return entries, err
	}
	entries, err = s.disk.Read(lo, hi, maxSize)
	switch {
	case err == nil:
		return entries, nil
	case errors.Is(err, wal.ErrNoEntry):
	case lo > s.n.applied.Load():
		s.n.fail(logError(err))
	default:
		s.n.log.Warn("consensus: cannot read the Raft log for another master, so that master gets a metadata checkpoint instead", "entry", lo, "err", err)
	}
	return nil, raft.ErrCompacted
}

// append adds entries that are durable.
func (s *storage) append(entries []*raftpb.Entry) error {
	s.bytes += entriesSize(entries)
	return s.tail.Append(entries)
}

// evict shortens the tail to half of limit bytes if it exceeds limit. Entries
// above commit stay, because a later leader may replace them.
func (s *storage) evict(commit uint64, limit int64) error {
	first, _ := s.tail.FirstIndex() // a MemoryStorage returns no error
	last, _ := s.tail.LastIndex()
	if s.bytes <= limit || min(commit, last) < first {
		return nil
	}
	entries, err := s.tail.Entries(first, last+1, math.MaxUint64)
	if err != nil {
		return err
	}
	s.bytes = entriesSize(entries) // replaced entries were still counted
	n := 0
	for ; n < len(entries) && entries[n].GetIndex() <= commit && s.bytes > limit/2; n++ {
		s.bytes -= entriesSize(entries[n : n+1])
	}
	if n == 0 {
		return nil
	}
	return s.tail.Compact(entries[n-1].GetIndex())
}

// compact moves the start of the log up to mark.
func (s *storage) compact(mark Position) { s.mark.Store(&mark) }

// reset replaces the log by a checkpoint.
func (s *storage) reset(snap *raftpb.Snapshot) error {
	s.compact(Position{snap.GetMetadata().GetTerm(), snap.GetMetadata().GetIndex()})
	s.bytes = 0
	return s.tail.ApplySnapshot(snap)
}
