package consensus

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/ashlarfs/ashlar/internal/master/consensus/wal"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// Three members become five, two of the three miss what is acknowledged then, and
// all are killed. Those two are no majority, whatever was the membership when they
// were three (I-1).
func TestMembersOfASmallerGroupDoNotAgreeAloneAfterAKill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3, nil)
		lead := g.leader()
		ok(t, g.put(lead, "three"))
		for id := uint64(4); id <= 5; id++ {
			g.start(id, nil)
			ok(t, g.nodes[lead].AddMember(within(t), testMember(id)))
		}
		ok(t, g.put(lead, "five"))
		g.agree(2, 1, 2, 3, 4, 5)
		old := []uint64{lead%3 + 1, (lead+1)%3 + 1}
		for _, id := range old {
			g.net.isolate(id, true)
		}
		ok(t, g.put(lead, "acknowledged"))
		for id := uint64(1); id <= 5; id++ {
			g.kill(id)
			g.net.isolate(id, false)
		}
		for _, id := range old {
			g.start(id, nil)
		}
		c := g.config(old[0], nil)
		for end := time.Now().Add(5 * time.Duration(c.ElectionTicks) * c.TickInterval); time.Now().Before(end); wait(c.TickInterval) {
			for _, id := range old {
				if _, _, ready := g.nodes[id].NextIndex(); ready {
					t.Fatalf("member %d leads, elected by two of five", id)
				}
			}
		}
		for id := uint64(1); id <= 5; id++ {
			if g.nodes[id] == nil {
				g.start(id, nil)
			}
		}
		ok(t, g.put(g.leader(), "after"))
		g.agree(4, 1, 2, 3, 4, 5)
		if got := fmt.Sprint(g.machines[old[0]].data()); got != "[three five acknowledged after]" {
			t.Fatalf("holds %s", got)
		}
	})
}

// A log that says less of what is committed than its entries prove.
func TestAChangeOfMembersProvesTheOneBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		g := &group{t: t, net: newNetwork(t), disks: map[uint64]*vfs.Mem{1: disk}, machines: map[uint64]*machine{}, nodes: map[uint64]*Node{}}
		g.start(1, []Member{testMember(1)})
		g.leader()
		for id := uint64(2); id <= 3; id++ {
			learner := testMember(id)
			learner.Learner = true
			ok(t, g.nodes[1].AddMember(within(t), learner))
		}
		g.kill(1)
		_, st, err := wal.Open(wal.Options{Dir: "/raft/log", FS: g.disks[1], Cluster: testCluster})
		ok(t, err)
		var changes []uint64
		for _, e := range st.Entries {
			if e.GetType() != raftpb.EntryNormal {
				changes = append(changes, e.GetIndex())
			}
		}
		n := &Node{cfg: g.config(1, nil)}
		st.Hard.Commit = st.Mark.Index
		ok(t, n.fill(st, st.Mark.Index))
		if n.hard.Commit < changes[0] || n.hard.Commit >= changes[1] {
			t.Errorf("committed up to %d, the changes are at %d", n.hard.Commit, changes)
		}
	})
}
