package consensus

import (
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// holdMax is the period in which a follower gets at least one new entry without delay.
	holdMax = 8 * time.Millisecond
	// holdLook is the period of the timer that sends held appends if no other append follows.
	holdLook = 10 * time.Millisecond
	// holdBytesMax limits the entries of a held append. Larger appends gain nothing from waiting.
	holdBytesMax = 64 << 10
)

// holder delays the appends that no commit waits for, and merges them with later ones:
//
//   - An append without entries only tells a follower the commit index.
//   - A commit needs only a majority. While entries follow each other closely, the other
//     followers get them in batches, which saves most of their syncs.
//
// Each batch leaves together with a new entry for all followers, so the fastest followers are
// chosen again every few milliseconds. A network may delay messages in the same way, so Raft's
// guarantees are not affected (I-1). Only the raft goroutine uses a holder.
type holder struct {
	held  map[uint64]held
	acks  map[uint64]ack        // by follower, in this term
	sent  map[uint64]clock.Time // when each follower was last sent a new entry without delay
	armed bool                  // the timer is running
}

type held struct {
	msg   *raftpb.Message
	since clock.Time
}

// ack is the highest index that a follower has acknowledged.
type ack struct {
	index uint64
	late  bool // enough other followers for a majority had acknowledged it before
}

// acknowledged records that a follower has stored the log up to index.
func (n *Node) acknowledged(from, index uint64) {
	acks, voters := n.holder.acks, n.members.conf.GetVoters()
	if index <= acks[from].index {
		return
	}
	ahead := 0
	for _, v := range voters {
		if acks[v].index >= index {
			ahead++
		}
	}
	acks[from] = ack{index: index, late: ahead >= len(voters)/2}
}

// hold returns the messages to send now. They include held appends that can wait no longer.
func (n *Node) hold(messages []*raftpb.Message) []*raftpb.Message {
	h, patient := &n.holder, n.mayHold()
	if !patient && len(h.held) == 0 {
		return messages
	}
	out := make([]*raftpb.Message, 0, len(messages))
	for _, m := range messages {
		if m.GetType() != raftpb.MsgApp {
			out = append(out, m)
			continue
		}
		to, now := m.GetTo(), n.cfg.Clock.Now()
		since, news := now, len(m.Entries) == 0
		if old, ok := h.held[to]; ok {
			delete(h.held, to)
			if merged := mergeAppends(old.msg, m); merged != nil {
				m, since = merged, old.since
			} else {
				out = append(out, old.msg)
			}
		}
		spare := h.acks[to].late && now.Sub(h.sent[to]) < holdMax && entriesSize(m.Entries) <= holdBytesMax
		if !patient || !news && !spare {
			h.sent[to] = now
			out = append(out, m)
			continue
		}
		h.held[to] = held{m, since}
		n.armHold()
	}
	return out
}

// mergeAppends returns one append with the effect of old followed by m, or nil if there is none.
func mergeAppends(old, m *raftpb.Message) *raftpb.Message {
	switch {
	case m.GetTerm() != old.GetTerm() || m.GetCommit() < old.GetCommit():
		return nil
	case len(old.Entries) == 0 && m.GetIndex() >= old.GetIndex():
		return m
	case m.GetIndex() != old.GetIndex()+uint64(len(old.Entries)) || entriesSize(m.Entries) > holdBytesMax:
		return nil
	}
	return &raftpb.Message{
		Type: m.Type, From: m.From, To: m.To, Term: m.Term, Commit: m.Commit,
		Index: old.Index, LogTerm: old.LogTerm, Entries: slices.Concat(old.Entries, m.Entries),
	}
}

// mayHold reports whether appends may be delayed. They may not while the leader or the
// membership changes: a member that leaves learns of its removal only from the commit index.
func (n *Node) mayHold() bool {
	return n.lead.Self && n.transfer == (transfer{}) && len(n.members.conf.GetVotersOutgoing()) == 0 &&
		n.confIndex <= n.rn.BasicStatus().Applied
}

func (n *Node) armHold() {
	if n.holder.armed {
		return
	}
	n.holder.armed = true
	n.cfg.Clock.AfterFunc(holdLook, func() { n.inbox.put(event{call: n.releaseHeld}) })
}

// releaseHeld sends the appends that have been held for holdMax.
func (n *Node) releaseHeld() {
	h := &n.holder
	h.armed = false
	now, patient := n.cfg.Clock.Now(), n.mayHold()
	var out []*raftpb.Message
	for _, to := range slices.Sorted(maps.Keys(h.held)) {
		if old := h.held[to]; !n.lead.Self || old.msg.GetTerm() != n.lead.Term {
			delete(h.held, to)
		} else if !patient || now.Sub(old.since) >= holdMax {
			out = append(out, old.msg)
			delete(h.held, to)
		}
	}
	n.send(out)
	if len(h.held) > 0 {
		n.armHold()
	}
}
