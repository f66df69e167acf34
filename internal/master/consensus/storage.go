package consensus

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus/wal"
)

// Snapshot implements raft.Storage: a promise that a checkpoint at least as
// new can be made. The real one is made when the message is sent.
func (s *storage) Snapshot() (*raftpb.Snapshot, error) {
	index := s.n.applied.Load()
	term, err := s.Term(index)
	if err != nil || index == 0 {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return snapshotAt(index, term, s.n.membershipAt(index)), nil
}

func snapshotAt(index, term uint64, m *membership) *raftpb.Snapshot {
	return &raftpb.Snapshot{
		Data:     m.encode(),
		Metadata: &raftpb.SnapshotMetadata{Index: &index, Term: &term, ConfState: m.conf},
	}
}

// bootstrapIndex and bootstrapTerm are where the log of a new group begins:
// its first membership stands there as if it had been agreed upon.
const (
	bootstrapIndex = 1
	bootstrapTerm  = 1
)

// load opens the log, finishes what a crash interrupted, and fills storage.
// It returns the applied index that raft goes on from.
func (n *Node) load(fresh bool) (applied uint64, err error) {
	l, st, err := wal.Open(n.cfg.logOptions())
	if err != nil {
		return 0, logError(err)
	}
	n.wal = l
	if applied, err = n.loadState(st, fresh); err != nil {
		_ = l.Close()
		n.wal = nil
	}
	return applied, err
}

func (n *Node) loadState(st *wal.State, fresh bool) (applied uint64, err error) {
	applied = n.cfg.Machine.AppliedIndex()
	n.fresh = fresh && st.Empty && len(n.cfg.Bootstrap) > 0
	if !fresh || !st.Empty {
		// Before the crash this member may have promised a leader its lease.
		n.voteAfter = n.cfg.Clock.Now().Add(n.cfg.leaseDuration())
	}
	if fresh && st.Hard.Term > bootstrapTerm { // IDENTITY was lost
		n.incarnation = n.cfg.unusedIncarnation()
	}
	if st.Empty {
		// e0b5218 wrote the log right after the identity; if power was lost between
		// the two, nothing was promised to anybody yet.
		if !fresh && (n.incarnation > 2 || applied != 0) || fresh && applied != 0 && len(n.cfg.Bootstrap) == 0 {
			return 0, ashlar.E("start consensus in", ashlar.Corrupt, n.cfg.Dir,
				fmt.Errorf("%w: the log files are missing", ErrLogLost))
		}
		if err := n.firstMark(st, max(applied, bootstrapIndex)); err != nil {
			return 0, err
		}
	}
	if p := st.Pending; p != nil && applied == p.Index && !holds(st, p) {
		// The checkpoint was installed; only the mark was not written.
		if err := n.wal.Append(wal.Batch{Mark: p}); err != nil {
			return 0, err
		}
		st.Mark, st.Last, st.Changes = *p, p.Index, nil
	}
	last := st.Last
	if st.Mark.Index == bootstrapIndex {
		applied = max(applied, bootstrapIndex)
	}
	if applied > last || applied < st.Mark.Index {
		lost := ErrStateLost
		if applied > last {
			lost = ErrLogLost
		}
		return 0, ashlar.E("start consensus in", ashlar.Corrupt, n.cfg.Dir,
			fmt.Errorf("%w: the metadata store is at entry %d, but the log contains entries %d to %d", lost, applied, st.Mark.Index+1, last))
	}
	return applied, n.fill(st, applied)
}

// holds tells whether the log itself has the entry that a checkpoint ends
// with: then the checkpoint came to nothing, and the log reached its place, so
// that what is above it stands.
func holds(st *wal.State, p *wal.Mark) bool {
	if p.Index == st.Mark.Index {
		return p.Term == st.Mark.Term
	}
	term, ok := st.Index.Term(p.Index)
	return p.Index > st.Mark.Index && ok && term == p.Term
}

// firstMark begins the log: with the first membership of a new group, above
// the state that it was given, or with nothing if a leader is to send it.
func (n *Node) firstMark(st *wal.State, index uint64) error {
	b := wal.Batch{Hard: &wal.Hard{}}
	if len(n.cfg.Bootstrap) > 0 {
		m, err := newMembership(n.cfg.Bootstrap)
		if err != nil {
			return err
		}
		if len(m.voters()) == 0 {
			return ashlar.E("create Raft group", ashlar.Invalid, "", fmt.Errorf("the Raft group of the masters has no voting member"))
		}
		st.Mark = wal.Mark{Index: index, Term: bootstrapTerm, Data: m.encode()}
		st.Hard, st.Last = wal.Hard{Term: bootstrapTerm, Commit: index}, index
		b.Hard, b.Mark = &st.Hard, &st.Mark
	}
	return n.wal.Append(b)
}

// fill gives raft the log and works out who belongs to the group as of the
// applied index, from the mark and the changes since.
func (n *Node) fill(st *wal.State, applied uint64) error {
	m := &membership{conf: &raftpb.ConfState{}}
	var err error
	if len(st.Mark.Data) > 0 {
		if m, err = decodeMembership(st.Mark.Data); err != nil {
			return err
		}
	}
	n.confs = []confAt{{st.Mark.Index, m}}
	for _, e := range st.Changes {
		if e.GetIndex() > applied {
			break
		}
		cc, err := decodeConfChange(e)
		if err != nil {
			return err
		}
		if m, err = m.apply(cc, e.GetIndex()); err != nil {
			return err
		}
		n.confs = append(n.confs, confAt{e.GetIndex(), m})
	}
	h := st.Hard
	h.Commit = max(h.Commit, st.Mark.Index, applied, provenCommit(st.Changes)) // what was applied was committed
	h.Commit = min(h.Commit, st.Last)
	n.hard, n.lastIndex = h, st.Last
	n.storage = &storage{tail: raft.NewMemoryStorage(), disk: st.Index, conf: m.conf, n: n}
	if err := n.storage.loadTail(st, h); err != nil {
		return err
	}
	n.lastTerm, err = n.storage.Term(n.lastIndex)
	return err
}

// loadTail reads the entries that are not known to be committed into memory.
func (s *storage) loadTail(st *wal.State, h wal.Hard) error {
	s.compact(Position{st.Mark.Term, st.Mark.Index})
	if h.Commit > 0 {
		term := st.Mark.Term
		if h.Commit > st.Mark.Index {
			term, _ = st.Index.Term(h.Commit) // it is at most st.Last
		}
		if err := s.tail.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: &h.Commit, Term: &term}}); err != nil {
			return err
		}
	}
	entries, err := st.Index.ReadAll(h.Commit+1, st.Last+1)
	if err != nil {
		return logError(err)
	}
	if err := s.append(entries); err != nil {
		return err
	}
	return s.tail.SetHardState(&raftpb.HardState{Term: &h.Term, Vote: &h.Vote, Commit: &h.Commit})
}

// provenCommit returns up to where the changes of members themselves tell that they are
// committed: a change is proposed only where the one before is
// applied. A log may hold a change and a lower commit index if it was written by
// a release that did not store that with entries (see Node.gather).
func provenCommit(changes []*raftpb.Entry) uint64 {
	if len(changes) < 2 {
		return 0
	}
	return changes[len(changes)-2].GetIndex()
}

// confAt is the membership from an index on.
type confAt struct {
	index uint64
	*membership
}

// membershipAt returns who belonged to the group as of an index at or above
// the mark.
func (n *Node) membershipAt(index uint64) *membership {
	n.mu.Lock()
	defer n.mu.Unlock()
	m := n.confs[0].membership
	for _, c := range n.confs {
		if c.index <= index {
			m = c.membership
		}
	}
	return m
}

// forgetConfs drops memberships that are older than a mark needs.
func (n *Node) forgetConfs(mark uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for len(n.confs) > 1 && n.confs[1].index <= mark {
		n.confs = n.confs[1:]
	}
}
