package consensus

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"go.etcd.io/raft/v3/raftpb"
)

// followerOf returns a member of a group of three that does not lead.
func followerOf(leader uint64) uint64 { return leader%3 + 1 }

func TestARolledBackFollowerStopsAndIsRebuilt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3, func(c *Config) { c.ElectionTicks = 100 })
		leader := g.leader()
		restored := followerOf(leader)
		ok(t, g.put(leader, "a"))
		g.agree(1, 1, 2, 3)
		backup := g.disks[restored].KillClone()
		ok(t, g.put(leader, "b"))
		eventually(t, "the leader has the acknowledgement", func() bool {
			st, err := g.nodes[leader].Status(within(t))
			return err == nil && st.Members[restored-1].Match == st.Last
		})
		g.kill(restored)
		g.disks[restored] = backup
		g.start(restored, nil)
		eventually(t, "it stops", func() bool { return g.nodes[restored].Err() != nil })
		if err := g.nodes[restored].Err(); !errors.Is(err, ErrLogLost) {
			t.Fatal(err)
		}

		g.kill(restored)
		ok(t, g.put(leader, "c"))
		var cp *Checkpoint
		ok(t, g.nodes[leader].ExportCheckpoint(within(t), restored, func(r io.Reader) (err error) {
			cp, err = ImportCheckpoint(g.disks[restored], "/incoming", testCluster, r)
			return err
		}))
		c := g.config(restored, nil)
		ok(t, c.setDefaults())
		ok(t, cp.ReplaceLog(c, func() error { return c.FS.Rename("/incoming/state", "/state/state") }))
		g.start(restored, nil)
		ok(t, g.put(leader, "d"))
		g.agree(4, 1, 2, 3)
	})
}

func TestALimitedMemberVotesOnlyWithinItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1, nil)
		ok(t, g.put(g.leader(), "a"))
		g.kill(1)
		g.adjust = func(c *Config) { c.Limited = true }
		g.start(1, nil)
		n := g.nodes[1]
		n.SetLimit(Limit{Term: 7, Vote: true, Log: Position{Term: 5, Index: 50}})
		ok(t, n.do(within(t), func() {
			for _, c := range []struct {
				term uint64
				log  Position
				want bool
			}{
				{8, Position{5, 50}, true},
				{8, Position{6, 1}, true},
				{8, Position{5, 49}, false},
				{7, Position{5, 50}, false}, // it may have voted in this term
			} {
				m := &raftpb.Message{Type: raftpb.MsgVote.Enum(), Term: &c.term, LogTerm: &c.log.Term, Index: &c.log.Index}
				if got := n.withinLimit(m); got != c.want {
					t.Errorf("vote in term %d for log %v: %v", c.term, c.log, got)
				}
			}
			if term := n.rn.BasicStatus().GetTerm(); term != 7 || n.mayLead() {
				t.Errorf("term %d, may lead: %v", term, n.mayLead())
			}
		}))
		n.SetLimit(Limit{Vote: true})
		ok(t, g.put(g.leader(), "b"))
	})
}

func TestAMemberStopsWhenALeaderContradictsWhatItApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1, nil)
		ok(t, g.put(g.leader(), "a"))
		n := g.nodes[1]
		term, index := uint64(9), g.machines[1].AppliedIndex()
		eventually(t, "applied", func() bool { return n.applied.Load() == index })
		m := &raftpb.Message{Type: raftpb.MsgApp.Enum(), Term: &term, LogTerm: &term, Index: &index}
		ok(t, n.Receive(2, encodePackets(2, 1, []message{{Message: m}})[0]))
		eventually(t, "it stops", func() bool { return n.Err() != nil })
		if !errors.Is(n.Err(), ErrDiverged) {
			t.Fatal(n.Err())
		}
	})
}

func TestACheckpointThatFailsVerificationIsNotInstalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refusals atomic.Int32
		g := newGroup(t, 1, func(c *Config) {
			c.Verify = func(dir string) error {
				refusals.Add(1)
				return errors.New("damaged")
			}
		})
		leader := g.leader()
		ok(t, g.put(leader, "a"))
		g.start(2, nil)
		ok(t, g.nodes[leader].AddLearner(within(t), testMember(2)))
		eventually(t, "the checkpoint is sent again", func() bool { return refusals.Load() > 1 })
		if got := strings.Join(g.machines[2].data(), ""); got != "" {
			t.Fatalf("it holds %q", got)
		}
	})
}
