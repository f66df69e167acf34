package consensus

import (
	"testing"
	"testing/synctest"

	"go.etcd.io/raft/v3/raftpb"
)

// I-2
func TestALateRejectionDoesNotLetAFollowerVoteDuringTheLease(t *testing.T) {
	for context, want := range map[string]bool{"": false, transferVote: true} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t, 3, nil)
			lead := g.leader()
			ok(t, g.put(lead, "a"))
			g.agree(1, 1, 2, 3)
			follower := lead%3 + 1
			n, candidate := g.nodes[follower], follower%3+1
			g.net.isolate(follower, true)
			var term uint64
			ok(t, n.do(t.Context(), func() { term = n.rn.BasicStatus().GetTerm() + 1 }))
			ok(t, n.Receive(candidate, encodePackets(candidate, follower, []message{
				{&raftpb.Message{Type: raftpb.MsgPreVoteResp.Enum(), Term: &term, Reject: new(true)}, 0, 1},
				{&raftpb.Message{Type: raftpb.MsgVote.Enum(), Term: &term, Index: new(uint64(1 << 20)), LogTerm: &term, Context: []byte(context)}, 0, 1},
			})[0]))
			var voted bool
			ok(t, n.do(t.Context(), func() { voted = n.rn.BasicStatus().GetVote() == candidate }))
			if voted != want {
				t.Errorf("context %q: voted is %v", context, voted)
			}
		})
	}
}

// I-2: the first successor may still receive its offer.
func TestOneSuccessorCannotRestoreTheLeaseAfterOffersToTwo(t *testing.T) {
	for second, want := range map[uint64]bool{2: false, 3: true} {
		var l lease
		l.begin()
		l.block(2)
		l.withdrawn(10)
		l.block(second)
		l.withdrawn(20)
		if l.answered(second, 21); l.blocked != want {
			t.Errorf("offers to 2 and %d: blocked is %v", second, l.blocked)
		}
	}
}
