package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Raft assumes that a member remembers its votes and the entries that it has
// acknowledged. A member whose directory was replaced by an older copy does
// not. This file keeps such a member from harming the group; see
// docs/internals/protocol/recovery.md.

// Reasons why a member cannot run with the files that it has.
var (
	// ErrLogLost: the log is damaged, missing or older than it was. ReplaceLog repairs it.
	ErrLogLost = errors.New("the Raft log is damaged or incomplete")
	// ErrStateLost: the state machine is behind the start of the log.
	ErrStateLost = errors.New("the metadata store is older than the start of the Raft log, so changes between the two are missing")
	// ErrDiverged: the leader lacks entries that this member has applied.
	ErrDiverged = errors.New("the leader is missing changes that this master has committed")
)

// Position is a place in the log.
type Position struct{ Term, Index uint64 }

// Compare orders two logs by their last entries, as an election does.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Term, q.Term), cmp.Compare(p.Index, q.Index))
}

// Limit restricts the votes of a member that started with Config.Limited.
type Limit struct {
	// Term is the highest term of any other member. This member may have voted in it.
	Term uint64
	// Vote allows votes in later terms.
	Vote bool
	// Log is the oldest log that gets a vote, this member's own included.
	Log Position
}

// memory is what the raft goroutine knows of the gaps in this member's memory.
type memory struct {
	muted bool // no Limit was set yet
	limit Limit

	term         uint64 // of the leader that the next two fields are about
	acknowledged uint64 // the leader has this member's acknowledgement up to here
	matched      bool   // the log holds an entry of that term, and all that is committed

	installed uint64 // index of the last checkpoint taken
}

// SetLimit replaces the limit. It has no effect once the member is current.
func (n *Node) SetLimit(l Limit) {
	n.inbox.put(event{call: func() {
		if n.isCurrent() {
			return
		}
		l.Term = max(l.Term, n.memory.limit.Term)
		n.memory.muted, n.memory.limit = false, l
		if l.Term > n.rn.BasicStatus().GetTerm() {
			// Raft adopts the term of any message, and a follower otherwise ignores this one.
			_ = n.rn.Step(&raftpb.Message{Type: raftpb.MsgReadIndex.Enum(), From: &n.cfg.ID, To: &n.cfg.ID, Term: &l.Term})
		}
		n.campaignIfAlone()
	}})
}

// Current is closed once this member has led, or its log has matched a leader's.
func (n *Node) Current() <-chan struct{} { return n.current }

func (n *Node) isCurrent() bool {
	select {
	case <-n.current:
		return true
	default:
		return false
	}
}

func (n *Node) becomeCurrent() {
	if !n.isCurrent() {
		n.memory.muted, n.memory.limit = false, Limit{Term: n.memory.limit.Term, Vote: true}
		close(n.current)
	}
}

func (n *Node) campaignIfAlone() {
	if slices.Equal(n.members.voters(), []uint64{n.cfg.ID}) && n.mayLead() && n.rn.BasicStatus().RaftState != raft.StateCandidate {
		_ = n.rn.Campaign()
	}
}

func (n *Node) mayLead() bool {
	l := &n.memory.limit
	return l.Vote && Position{n.lastTerm, n.lastIndex}.Compare(l.Log) >= 0
}

// withinLimit tells whether raft may see a message. Raft starts elections on
// its own, so a member that may not lead ignores the pre-votes that it is granted.
func (n *Node) withinLimit(m *raftpb.Message) bool {
	switch l := &n.memory.limit; m.GetType() {
	case raftpb.MsgVote, raftpb.MsgPreVote:
		if m.GetTerm() < n.rn.BasicStatus().GetTerm() {
			return true // raft rejects it, which tells the candidate the term
		}
		if m.GetType() == raftpb.MsgVote && m.GetTerm() <= l.Term {
			return false
		}
		return l.Vote && Position{m.GetLogTerm(), m.GetIndex()}.Compare(l.Log) >= 0
	case raftpb.MsgPreVoteResp:
		return m.GetReject() || n.mayLead()
	case raftpb.MsgTimeoutNow:
		return n.mayLead()
	}
	return true
}

// checkLog compares an append or a heartbeat with the log, until the log is
// known to match that leader's. It may lower the commit index of a heartbeat.
func (n *Node) checkLog(m *raftpb.Message) error {
	mem := &n.memory
	if m.GetTerm() < max(mem.term, n.lead.Term) {
		return nil // raft ignores it
	}
	if m.GetTerm() > mem.term {
		mem.term, mem.acknowledged, mem.matched = m.GetTerm(), 0, false
	}
	if m.GetType() == raftpb.MsgHeartbeat {
		return n.checkHeartbeat(m)
	}
	if mem.matched {
		return nil
	}
	if err := n.checkEntry(m.GetIndex(), m.GetLogTerm()); err != nil {
		return err
	}
	for _, e := range m.Entries {
		if err := n.checkEntry(e.GetIndex(), e.GetTerm()); err != nil {
			return err
		}
	}
	return nil
}

// checkHeartbeat relies on two facts. The commit index of a heartbeat is never
// above what this member has acknowledged, and raft commits it without
// comparing terms.
func (n *Node) checkHeartbeat(m *raftpb.Message) error {
	mem, commit := &n.memory, m.GetCommit()
	mem.acknowledged = max(mem.acknowledged, commit)
	term, err := n.storage.Term(commit)
	switch {
	case errors.Is(err, raft.ErrUnavailable):
		return fmt.Errorf("%w: the log ends at entry %d, but this master had acknowledged entry %d", ErrLogLost, n.lastIndex, commit)
	case err == nil && term == m.GetTerm():
		mem.matched = true
		n.becomeCurrent()
	default:
		m.Commit = new(uint64)
	}
	return nil
}

// checkEntry compares one entry of the leader's log with this member's.
func (n *Node) checkEntry(index, term uint64) error {
	applied := n.applied.Load()
	if index <= n.memory.installed || index > max(applied, n.memory.acknowledged) {
		return nil
	}
	own, err := n.storage.Term(index)
	switch {
	case err != nil || own == term:
		return nil
	case index <= applied:
		return fmt.Errorf("%w: entry %d has term %d on this master and term %d on the leader", ErrDiverged, index, own, term)
	}
	return fmt.Errorf("%w: entry %d differs from the entry that this master had acknowledged", ErrLogLost, index)
}
