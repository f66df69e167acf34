package master

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (c *roles) ask(req wire.Message) {
	c.t.Helper()
	c.ok(c.conn.Leader().Call(c.ctx(), req, &wire.Empty{}))
}

// awaitVoters waits until the leader's membership has exactly the given voters, at their present addresses.
func (c *roles) awaitVoters(names ...string) {
	c.t.Helper()
	eventually(c.t, "the expected voters", func() bool {
		m := c.running[c.leaderFirst()[0]].now.Load().master
		if m == nil {
			return false
		}
		members := *m.members.Load()
		for _, mem := range members {
			if mem.Learner || !slices.Contains(names, mem.Name) || mem.Addr != c.peer(mem.Name).Addr {
				return false
			}
		}
		return len(members) == len(names)
	})
}

// The masters that were added later know only the first master's new address, and that knows no other.
func TestMastersFindEachOtherAtNewAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 1, nil)
		c.tune = func(cfg *Config) { cfg.Masters = cfg.Masters[:1] }
		for _, name := range []string{"m2", "m3"} {
			c.peers = append(c.peers, Peer{name, c.net.Addr()})
			c.ask(&wire.AddMaster{Name: name, Addr: c.peer(name).Addr})
			c.up(name)
		}
		c.awaitVoters(c.names()...)
		c.mkdir("before")
		c.down(c.names()...)
		for i := range c.peers {
			c.peers[i].Addr = c.net.Addr()
		}
		c.up(c.names()...)
		c.awaitVoters(c.names()...)
		c.wantDirs("before")
	})
}

func TestAMasterThatWasRemovedWhileDownSetsItsFilesAsideAndRejoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, nil)
		c.down("m3")
		c.ask(&wire.RemoveMaster{Name: "m3"})
		c.up("m3")
		c.awaitProblem("m3", wire.ProblemMasterWaiting, "ashlar node add m3 "+c.peer("m3").Addr)
		if _, err := c.fs.Stat(c.path("m3", replacedDir, LogDir)); err != nil {
			t.Error(err)
		}
		c.ask(&wire.AddMaster{Name: "m3", Addr: c.peer("m3").Addr})
		c.awaitVoters(c.names()...)
	})
}

func TestAnEmptyMasterAtAnotherAddressDoesNotTakeOverAMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 3, nil)
		c.down("m3")
		c.wipe("m3")
		c.peers[2].Addr = c.net.Addr()
		c.up("m3")
		c.awaitProblem("m3", wire.ProblemMasterWaiting, "ashlar node remove m3 --role master")
		c.ask(&wire.RemoveMaster{Name: "m3"})
		c.ask(&wire.AddMaster{Name: "m3", Addr: c.peer("m3").Addr})
		c.awaitVoters(c.names()...)
	})
}

func TestAnIdleSessionLearnsOfNewMasters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 1, nil)
		var known atomic.Pointer[[]string]
		conn := c.dialConfig(masterconn.Config{
			RPC: c.clientRPC("idle"), Name: "idle", OnMasters: func(masters []string) { known.Store(&masters) },
		})
		defer func() { c.ok(conn.Close(c.ctx(), false)) }()
		if known.Load() == nil {
			t.Fatal("Dial returned before it had reported the masters")
		}
		addr := c.net.Addr()
		c.ask(&wire.AddMaster{Name: "m2", Addr: addr})
		eventually(t, "the session knows m2", func() bool {
			return slices.Contains(*known.Load(), "m2="+addr) && slices.Contains(conn.Leader().Masters(), addr)
		})
	})
}

func TestOnlyProofReplacesAMaster(t *testing.T) {
	me, other := wire.MasterAddr{ID: 1, Name: "m1"}, wire.MasterAddr{ID: 2, Name: "m2"}
	own := &wire.Membership{Name: "m1", Member: 1, History: 2, Term: 5, Masters: []wire.MasterAddr{me, other}}
	without := []wire.MasterAddr{other}
	for name, c := range map[string]struct {
		peer     wire.Membership
		replaced bool
	}{
		"a newer history":               {wire.Membership{History: 3, Masters: without}, true},
		"a newer history that lists it": {wire.Membership{History: 3, Masters: own.Masters}, false},
		"the leader":                    {wire.Membership{History: 2, Term: 5, Leads: true, Masters: without}, true},
		"a follower":                    {wire.Membership{History: 2, Term: 6, Masters: without}, false},
		"a deposed leader":              {wire.Membership{History: 2, Term: 4, Leads: true, Masters: without}, false},
		"a leader of an older history":  {wire.Membership{History: 1, Term: 9, Leads: true, Masters: without}, false},
		"an empty master":               {wire.Membership{}, false},
	} {
		if reason := replacedReason(own, []*wire.Membership{&c.peer}); (reason != "") != c.replaced {
			t.Errorf("%s: the reason is %q", name, reason)
		}
	}
}

func TestAddingALearnerAsAVoterPromotesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoles(t, 1, nil)
		c.tune = func(cfg *Config) { cfg.Masters = cfg.Masters[:1] }
		c.peers = append(c.peers, Peer{"m2", c.net.Addr()})
		for _, learner := range []bool{true, false, false} {
			c.ask(&wire.AddMaster{Name: "m2", Addr: c.peer("m2").Addr, Learner: learner})
			synctest.Wait()
		}
		c.up("m2")
		c.awaitVoters(c.names()...)
	})
}
