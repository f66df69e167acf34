package master

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// join is the goroutine of a master with an empty directory. The master joins
// the existing cluster, or founds a new one together with the others.
func (m *Master) join() {
	var quietSince clock.Time // since when nothing speaks against founding
	for began, pause := m.clk.Now(), joinPause; ; {
		if m.clk.Now().Sub(began) > joinEager {
			pause = joinAsk
		}
		id, waiting, err := m.place()
		if id == nil || len(id.First) != 1 {
			quietSince = 0
		} else if quietSince == 0 {
			quietSince = m.clk.Now()
		}
		// The configuration of an only master does not name masters that were
		// added later. They get in contact within the renewal interval.
		if quietSince != 0 && m.clk.Now().Sub(quietSince) < m.cfg.Renew {
			id = nil
		}
		m.setWaiting(waiting)
		if id != nil {
			founder := len(id.First) > 0
			if founder {
				m.log.Info("creating a new cluster", "cluster", m.cfg.Cluster.String(), "masters", len(id.First))
			}
			if err = m.cfg.writeIdentity(id); err == nil {
				err = m.boot(id, founder)
			}
		}
		if err != nil {
			m.fail(err)
		}
		if id != nil || err != nil || !clock.Sleep(m.ctx, m.clk, pause) {
			return
		}
	}
}

// place returns which member this master is to be, or what it waits for. An
// error says that it is a member that has lost its log.
func (m *Master) place() (*identity, *wire.Problem, error) {
	c := &m.cfg
	addrs := c.knownAddrs(true)
	replies := askEach(m.ctx, addrs, c.askLeader)
	existing := false
	for _, r := range replies {
		if r != nil && r.Initialised && r.Leader != "" {
			return m.placeIn(r.Leader)
		}
		existing = existing || r != nil && r.Initialised
	}
	if existing {
		return nil, c.waitingProblem("its directory is empty, and the cluster has no leader to rebuild it from",
			"start the masters that have metadata; if they are not a majority, see docs/operations/master-recovery.md"), nil
	}
	first := m.firstMembers()
	if c.wasReplaced() || !slices.ContainsFunc(first, func(mem consensus.Member) bool { return mem.Name == c.Name }) {
		return nil, c.waitingProblem("no master of the cluster responds", "start the masters"), nil
	}
	// A majority of empty masters proves nothing: the absent one may hold the cluster.
	var absent []string
	for i, addr := range addrs {
		if replies[i] == nil {
			absent = append(absent, addr)
		}
	}
	if len(absent) > 0 {
		return nil, c.waitingProblem(wire.WaitingForNewCluster,
			"start the master at "+strings.Join(absent, ", ")), nil
	}
	if waiting := m.checkDisksUnused(); waiting != nil {
		return nil, waiting, nil
	}
	return &identity{ID: memberID(c.Cluster, c.Name, 0), First: first}, nil, nil
}

// checkDisksUnused returns a problem if a chunk disk shows that the cluster exists already, or if a
// known node does not report its disks.
func (m *Master) checkDisksUnused() *wire.Problem {
	c := &m.cfg
	var waiting *wire.Problem
	addrs := append([]string{c.Addr}, c.knownAddrs(false)...)
	for i, reply := range askEach(m.ctx, addrs, c.diskPositions) {
		if reply == nil {
			if i == 0 && c.Chunkserver {
				return c.waitingProblem("its chunkserver is still opening the disks", "see the log of this node")
			}
			if i > 0 {
				waiting = c.waitingProblem("its directory is empty, and the node at "+addrs[i]+" does not report whether its disks belong to an existing cluster",
					"start that node, or check its network; if it is permanently lost, restart this node")
			}
			continue
		}
		for _, d := range reply.Disks {
			if d.Used || d.Position.Term != 0 {
				return c.waitingProblem(fmt.Sprintf("its directory is empty, but disk %s of node %s belongs to an existing cluster", d.Path, reply.Node),
					"start the masters that have the metadata; if none is left, run `ashlar metadata restore`; to discard the data, empty the disks")
			}
		}
	}
	return waiting
}

// placeIn finds this master in an existing cluster. Only the leader knows
// which members have taken part.
func (m *Master) placeIn(leader string) (*identity, *wire.Problem, error) {
	c := &m.cfg
	r := c.askLeader(m.ctx, leader)
	if r == nil || r.Leader != leader || !r.Initialised {
		return nil, c.waitingProblem("the leader at "+leader+" does not respond", "check the network between the masters"), nil
	}
	c.recovery.addContact(leader, true)
	for _, a := range r.Masters {
		switch {
		case a.Name != c.Name:
		case a.Addr != c.Addr: // a new member ID keeps the master at the old address from voting too
			return nil, c.waitingProblem("its directory is empty, and the cluster has a master with this name at "+a.Addr,
				fmt.Sprintf("if this node replaces that master, run `ashlar node remove %s --role master` and `%s`", c.Name, c.addCommand())), nil
		case a.Started:
			return nil, nil, fmt.Errorf("%w: directory %s is empty", consensus.ErrLogLost, c.Dir)
		default:
			return &identity{ID: uint64(a.ID)}, nil, nil
		}
	}
	return nil, c.waitingProblem("it has not been added to the cluster's masters", "add it with: "+c.addCommand()), nil
}

// askLeader asks a master who leads. It returns nil without a response.
func (c *Config) askLeader(ctx context.Context, addr string) *wire.FindLeaderReply {
	ctx, cancel := context.WithTimeout(ctx, joinAsk)
	defer cancel()
	r := new(wire.FindLeaderReply)
	if c.RPC.Call(ctx, addr, &wire.FindLeader{}, r) != nil {
		return nil
	}
	return r
}
