package consensus

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// counting is a transport that counts the appends it carries.
type counting struct {
	Transport
	mu          sync.Mutex
	full, empty int
}

func (c *counting) Send(to uint64, packet []byte) {
	_, _, messages, err := decodePacket(packet)
	c.mu.Lock()
	for _, m := range messages {
		if err != nil || m.GetType() != raftpb.MsgApp {
			continue
		}
		if len(m.Entries) > 0 {
			c.full++
		} else {
			c.empty++
		}
	}
	c.mu.Unlock()
	c.Transport.Send(to, packet)
}

func TestACommitCostsLittleMoreThanOneAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		counts := map[uint64]*counting{}
		g := newGroup(t, 3, func(c *Config) {
			counts[c.ID] = &counting{Transport: c.Transport}
			c.Transport = counts[c.ID]
		})
		lead := g.leader()
		const n = 200
		for i := range n {
			ok(t, g.put(lead, fmt.Sprint("entry ", i)))
		}
		c := counts[lead]
		c.mu.Lock()
		full, empty := c.full, c.empty
		c.mu.Unlock()
		if full < n || full > n*3/2 {
			t.Fatalf("%d appends with entries for %d entries, want one for each entry and some batches", full, n)
		}
		if empty > full/2 {
			t.Errorf("%d appends without entries beside %d with", empty, full)
		}
		// And without a next entry, every follower learns of it all the same.
		for id, m := range g.machines {
			eventually(t, fmt.Sprint("applied everywhere, also at ", id), func() bool {
				d := m.data()
				return len(d) > 0 && d[len(d)-1] == fmt.Sprint("entry ", n-1)
			})
		}
	})
}

func TestAppendsAreMergedOnlyIfNothingIsLost(t *testing.T) {
	msg := func(term, index, commit uint64, entries int) *raftpb.Message {
		m := &raftpb.Message{Term: &term, Index: &index, Commit: &commit}
		for i := range uint64(entries) {
			m.Entries = append(m.Entries, &raftpb.Entry{Index: new(index + 1 + i)})
		}
		return m
	}
	describe := func(m *raftpb.Message) string {
		if m == nil {
			return "not merged"
		}
		return fmt.Sprintf("%d entries after %d, commit %d", len(m.Entries), m.GetIndex(), m.GetCommit())
	}
	for i, c := range []struct{ old, m, want *raftpb.Message }{
		{msg(2, 10, 9, 0), msg(2, 10, 10, 0), msg(2, 10, 10, 0)},
		{msg(2, 10, 9, 0), msg(2, 12, 9, 1), msg(2, 12, 9, 1)},
		{msg(2, 10, 9, 2), msg(2, 12, 12, 1), msg(2, 10, 12, 3)},
		{msg(2, 10, 9, 2), msg(2, 12, 12, 0), msg(2, 10, 12, 2)},
		{msg(2, 10, 9, 2), msg(2, 13, 12, 1), nil}, // a gap
		{msg(2, 10, 9, 0), msg(2, 9, 10, 0), nil},  // a probe further back
		{msg(2, 10, 9, 0), msg(2, 12, 8, 0), nil},
		{msg(2, 10, 9, 0), msg(3, 12, 10, 0), nil},
	} {
		if got := describe(mergeAppends(c.old, c.m)); got != describe(c.want) {
			t.Errorf("case %d: got %s, want %s", i, got, describe(c.want))
		}
	}
}

func TestACommitGoesOnWhenTheFasterFollowerFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3, nil)
		lead := g.leader()
		for i := range 20 {
			ok(t, g.put(lead, fmt.Sprint("entry ", i)))
		}
		n := g.nodes[lead]
		var faster uint64
		ok(t, n.do(t.Context(), func() {
			for id, a := range n.holder.acks {
				if !a.late {
					faster = id
				}
			}
		}))
		g.kill(faster)
		began := time.Now() // of the fake clock
		ok(t, g.put(lead, "after the failure"))
		if took := time.Since(began); took > holdMax+holdLook+2*time.Millisecond {
			t.Errorf("the commit took %v", took)
		}
		began = time.Now()
		for i := range 10 {
			ok(t, g.put(lead, fmt.Sprint("later ", i)))
		}
		if took := time.Since(began); took > 10*2*time.Millisecond { // put polls every 2 ms
			t.Errorf("10 more commits took %v: the remaining follower is still sent batches", took)
		}
	})
}
