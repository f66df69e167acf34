package master

import (
	"context"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Raft delivers a change of the membership only to members that the leader can reach. So each master also asks
// the others directly who they are. That is how it finds a master at a new address, and how it learns that the
// cluster has continued without it. See docs/internals/protocol/membership.md.

// peersEvery is the pause between two rounds of questions.
const peersEvery = time.Second

// watchPeers compares this master with the others until the role ends.
func (r *Role) watchPeers() {
	for {
		t := r.now.Load()
		own := r.describe(r.ctx, t) // first, so that the answers are newer
		peers := r.cfg.askPeers(r.ctx)
		if reason := replacedReason(own, peers); reason != "" && (t.master == nil || !t.master.leaving.Load()) {
			if err := r.restart(r.ctx, t, func() error { return r.cfg.setAside(reason) }); err != nil && r.ctx.Err() == nil {
				r.cfg.Logger.Warn("cannot move this master's outdated metadata aside; retrying", "dir", r.cfg.Dir, "err", err)
			}
		} else if t.master != nil {
			t.master.locate(peers)
		}
		if !clock.Sleep(r.ctx, r.cfg.Clock, peersEvery) {
			return
		}
	}
}

// askPeers returns the answers of the other masters that respond. It remembers the addresses that they name.
func (c *Config) askPeers(ctx context.Context) []*wire.Membership {
	peers := askEach(ctx, c.knownAddrs(true), func(ctx context.Context, addr string) *wire.Membership {
		p := new(wire.Membership)
		if c.RPC.Call(ctx, addr, &wire.GetMembership{Addr: c.Addr}, p) != nil {
			return nil
		}
		return p
	})
	peers = slices.DeleteFunc(peers, func(p *wire.Membership) bool { return p == nil || p.Name == c.Name })
	for _, p := range peers {
		for _, mem := range p.Masters {
			if mem.Name != c.Name {
				c.recovery.addContact(mem.Addr, true)
			}
		}
	}
	return peers
}

// getMembership serves wire.GetMembership.
func (r *Role) getMembership(ctx context.Context, q *rpc.Request) (wire.Message, error) {
	if nodeOnly(q) == nil {
		r.cfg.recovery.addContact(q.Msg.(*wire.GetMembership).Addr, true)
	}
	return r.describe(ctx, r.now.Load()), nil
}

// describe returns this node's view of the group during a run.
func (r *Role) describe(ctx context.Context, t *masterRun) *wire.Membership {
	out := &wire.Membership{Name: r.cfg.Name, Addr: r.cfg.Addr, Member: t.member, History: t.history}
	m := t.master
	if m == nil || m.node.Load() == nil {
		return out
	}
	node := m.node.Load()
	out.Member, out.History = ashlar.MemberID(m.id.Load()), m.storedHistory()
	st, err := node.Status(ctx)
	if err != nil {
		return out
	}
	if st.Last > 0 {
		out.Term = st.Term
	}
	l := m.core.Load()
	out.Leads = l != nil && l.term == st.Term && node.LeaseValid()
	for _, mem := range st.Members {
		out.Masters = append(out.Masters, wire.MasterAddr{ID: ashlar.MemberID(mem.ID), Name: mem.Name, Addr: m.addrOf(mem.Member), Learner: mem.Learner})
	}
	return out
}

// storedHistory returns the cluster's history, or 0 if the store is empty or unreadable.
func (m *Master) storedHistory() ashlar.History {
	c, err := leader.Query(m, meta.LoadCluster)
	if err != nil || c == nil {
		return 0
	}
	return c.History
}

// addrOf returns where a member is. The membership may lag behind a member that has moved.
func (m *Master) addrOf(mem consensus.Member) string {
	if mem.ID == m.id.Load() {
		return m.cfg.Addr
	}
	if addr := m.trans.locatedAddr(mem.ID); addr != "" {
		return addr
	}
	return mem.Addr
}

// locate notes at which address each member has responded. The leader records a new address in the membership.
func (m *Master) locate(peers []*wire.Membership) {
	members := m.members.Load()
	if members == nil {
		return
	}
	for _, mem := range *members {
		addr := ""
		for _, p := range peers {
			// A copy of a master must not take over from the original while that responds.
			if uint64(p.Member) == mem.ID && (addr == "" || p.Addr == m.trans.addr(mem.ID)) {
				addr = p.Addr
			}
		}
		if addr == "" {
			continue
		}
		m.trans.setLocated(mem.ID, addr)
		if l := m.core.Load(); l != nil && addr != mem.Addr {
			l.info.LogFailure("cannot record the new address of a master", l.moveMaster(mem, addr))
		}
	}
}

// moveMaster records the new address of a member.
func (l *leaderCore) moveMaster(mem consensus.Member, addr string) error {
	ctx, cancel := context.WithTimeout(l.ctx, memberCall)
	defer cancel()
	err := l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return "move master " + mem.Name, l.masterEvent(tx, nil, mem.Name, "has moved from "+mem.Addr+" to "+addr)
	})
	if err != nil {
		return err
	}
	mem.Addr = addr
	return changeMembers(ctx, l.m.clk, func() error { return l.m.node.Load().UpdateMember(ctx, mem) })
}
