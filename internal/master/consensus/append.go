package consensus

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus/wal"
)

// appendJob is something for the append goroutine; one field is set.
type appendJob struct {
	msg     *raftpb.Message // MsgStorageAppend
	compact *wal.Mark       // the log may be compacted here
}

// runAppend is the append goroutine: everything queued becomes one write and
// one sync, and only then are the answers sent that promise it (I-1).
func (n *Node) runAppend() {
	var jobs []appendJob
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-n.appendq.wake:
		}
		jobs = n.appendq.take(jobs)
		err := n.appendJobs(jobs)
		if err == nil {
			err = n.storage.evict(n.hard.Commit, max(n.cfg.SnapshotThresholdBytes/keepFraction, n.cfg.TailBytesMin))
		}
		if err != nil {
			n.fail(err)
			return
		}
		size := n.wal.Bytes()
		n.logSize.Store(size)
		if size >= max(n.compactAt, n.needed.Load()) {
			n.requestCompaction()
		}
	}
}

func (n *Node) appendJobs(jobs []appendJob) error {
	var (
		batch   wal.Batch
		answers []*raftpb.Message
	)
	flush := func() error {
		if err := n.appendBatch(&batch); err != nil {
			return err
		}
		n.answer(answers)
		answers = nil
		return nil
	}
	for _, j := range jobs {
		if j.compact != nil {
			if j.compact.Index <= n.wal.Begins() {
				continue // a checkpoint was installed meanwhile
			}
			n.storage.compact(Position{j.compact.Term, j.compact.Index})
			batch.Mark = j.compact
			if err := flush(); err != nil {
				return err
			}
			if err := n.wal.Truncate(); err != nil {
				return err
			}
			n.compactAt = n.wal.Bytes() + n.cfg.SnapshotThresholdBytes/2
			n.compactAt = max(n.compactAt, n.cfg.SnapshotThresholdBytes)
			continue
		}
		if !raft.IsEmptySnap(j.msg.GetSnapshot()) {
			if err := flush(); err != nil {
				return err
			}
			if err := n.install(j.msg.GetSnapshot()); err != nil {
				return err
			}
		}
		n.gather(&batch, j.msg)
		answers = append(answers, j.msg.GetResponses()...)
	}
	return flush()
}

// gather adds what a message of raft wants stored. That more is committed is
// not worth a sync of its own, but no entry is stored without it.
//
// A change of members takes effect where it is applied, and a leader proposes
// the next only then: who is sent that one hears with it, by the commit index,
// that the one before holds (raft's stepLeader and maybeAppend). It has to know
// so for as long as it has the entry. A member that came back with the entry and
// believed in voters of two changes ago could be elected by a majority of those,
// which need not meet a majority of today's, and what that had acknowledged
// would be gone (I-1). So raft's documentation has the hard state of a Ready
// stored together with its entries.
func (n *Node) gather(b *wal.Batch, m *raftpb.Message) {
	if m.Term != nil && (m.GetTerm() != 0 || m.GetVote() != 0 || m.GetCommit() != 0) {
		h := wal.Hard{Term: m.GetTerm(), Vote: m.GetVote(), Commit: m.GetCommit()}
		if h.Term != n.hard.Term || h.Vote != n.hard.Vote {
			b.Hard = &n.hard
		}
		n.hard = h
	}
	if len(m.Entries) == 0 {
		return
	}
	b.Hard = &n.hard
	if len(b.Entries) > 0 {
		// A later leader's entries take the place of an earlier one's.
		first := b.Entries[0].GetIndex()
		if i := m.Entries[0].GetIndex(); i < first {
			b.Entries = nil
		} else if keep := i - first; keep < uint64(len(b.Entries)) {
			b.Entries = b.Entries[:keep]
		}
	}
	b.Entries = append(b.Entries, m.Entries...)
}

// appendBatch makes a batch durable and then visible to raft.
func (n *Node) appendBatch(b *wal.Batch) error {
	if b.Hard != nil {
		h := n.hard // as of the last message in it
		b.Hard = &h
	}
	if b.Hard != nil || b.Mark != nil || b.Pending != nil || len(b.Entries) > 0 {
		if err := n.wal.Append(*b); err != nil {
			return err
		}
		if err := n.storage.append(b.Entries); err != nil {
			return err
		}
	}
	*b = wal.Batch{}
	return nil
}

// answer delivers what raft wanted said once something was stored.
func (n *Node) answer(messages []*raftpb.Message) {
	if len(messages) == 0 {
		return
	}
	n.send(messages)
	events := make([]event, 0, len(messages))
	urgent := false
	for _, m := range messages {
		if m.GetTo() == n.cfg.ID {
			events = append(events, event{local: m})
			// A leader counts itself, a candidate its own vote. That entries
			// are stored merely lets raft forget its copy of them.
			urgent = urgent || m.GetType() != raftpb.MsgStorageAppendResp || m.GetSnapshot() != nil
		}
	}
	if urgent {
		n.inbox.put(events...)
	} else if len(events) > 0 {
		n.inbox.putQuietly(events...)
	}
}

// install replaces log and state by a checkpoint that raft has taken. The
// pending mark is durable first: a crash between the store and the log is
// then recognised at the next start.
func (n *Node) install(s *raftpb.Snapshot) error {
	index, term := s.GetMetadata().GetIndex(), s.GetMetadata().GetTerm()
	n.mu.Lock()
	r := n.received
	n.received = nil
	n.mu.Unlock()
	if r == nil || r.index != index || r.term != term {
		return ashlar.E("install checkpoint", ashlar.Corrupt, "", fmt.Errorf("the metadata checkpoint received from another master (Raft index %d) is no longer available", index))
	}
	mark := &wal.Mark{Index: index, Term: term, Data: s.Data}
	if err := n.wal.Append(wal.Batch{Pending: mark}); err != nil {
		return err
	}
	done := make(chan error, 1)
	n.applyq.put(applyJob{restore: r, done: done})
	select {
	case err := <-done:
		if err != nil {
			return err
		}
	case <-n.ctx.Done():
		return ErrStopped
	}
	if err := n.wal.Append(wal.Batch{Mark: mark}); err != nil {
		return err
	}
	if err := n.storage.reset(s); err != nil {
		return err
	}
	return n.wal.Truncate()
}
