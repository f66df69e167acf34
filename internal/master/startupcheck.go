package master

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits of the start-up check.
const (
	// chunkserversNeeded is how many chunkservers must have responded. Each
	// records every position, so one of the two may have been down.
	chunkserversNeeded = 2
	// chunkserversWait is how long they are waited for.
	chunkserversWait = 10 * time.Minute
	// peerLogsFor is for how many dead thresholds the logs of other voters limit
	// this member's vote. The voter with the newest log may be unable to win.
	peerLogsFor = 4
)

// startupCheck is the start-up check of docs/internals/protocol/recovery.md. A member cannot
// tell whether its directory is an old copy, so it asks other nodes what they
// have seen and limits its votes accordingly.
type startupCheck struct {
	m     *Master
	node  *consensus.Node
	began clock.Time

	term        uint64                         // the highest that a peer had when it first responded
	firstLogs   map[string]consensus.Position  // the log of each peer when it first responded, by address
	currentPeer bool                           // a peer has been current, so the group was not restored as a whole
	disks       map[string]*wire.DiskPositions // responses of chunkservers, by address
	wasBehind   bool                           // in the last round, a disk was ahead of every log
}

func newStartupCheck(m *Master, node *consensus.Node) *startupCheck {
	return &startupCheck{m: m, node: node, began: m.clk.Now(), firstLogs: map[string]consensus.Position{}, disks: map[string]*wire.DiskPositions{}}
}

// runStartupCheck runs the start-up check until the member is current.
func (m *Master) runStartupCheck(node *consensus.Node) {
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	m.wg.Go(func() {
		select {
		case <-node.Current():
			m.clearLogIncomplete()
		case <-node.Done():
		case <-ctx.Done():
		}
		cancel()
	})
	defer m.setWaiting(nil)
	s := newStartupCheck(m, node)
	for pause := joinPause; ; {
		if limit, err := s.round(ctx); limit != nil {
			node.SetLimit(*limit)
		} else if err != nil && ctx.Err() == nil {
			m.log.Warn("cannot compare this master's metadata with the other nodes at startup; retrying", "err", err)
		}
		if s.elapsed() > peerLogsFor*m.cfg.Dead {
			pause = m.cfg.Renew
		}
		if !clock.Sleep(ctx, m.clk, pause) {
			return
		}
	}
}

func (s *startupCheck) elapsed() time.Duration { return s.m.clk.Now().Sub(s.began) }

// round asks once and returns the limit that follows from the responses, or nil
// if it cannot tell yet.
func (s *startupCheck) round(ctx context.Context) (*consensus.Limit, error) {
	m, first := s.m, s.term == 0
	own, err := s.node.Status(ctx)
	if err != nil {
		return nil, err
	}
	voters := s.askVoters(ctx, own.Members)
	if s.term = max(s.term, 1); first {
		s.node.SetLimit(consensus.Limit{Term: s.term}) // it may follow a leader now
	}
	if m.store.Applied() < own.Commit && own.Commit >= own.First {
		return nil, nil // the list of chunkservers is still being replayed
	}
	view, err := leader.Query(m, placement.Load)
	if err != nil {
		return nil, err
	}
	absentNodes, enough := s.askChunkservers(ctx, view)
	err = m.Read(func(tx meta.Tx) error {
		if _, inUse := tx.Get(key.Positions()); !inUse {
			absentNodes, enough = nil, true // no disk has recorded a position yet
		}
		var restored placement.Restore
		ok, err := key.Load(tx, key.Restore(), &restored)
		if ok && restored.Term == own.LastTerm {
			absentNodes, enough = nil, true // the restore has just compared the disks, and given up the missing ones
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	newest, contradicted, err := s.newestPosition()
	if err != nil {
		return nil, err
	}

	limit := consensus.Limit{Term: s.term}
	if newest != nil {
		limit.Log = consensus.Position{Term: newest.disk.Position.Term, Index: newest.disk.Position.Index}
	}
	ownLog := consensus.Position{Term: own.LastTerm, Index: own.Last}
	late, peerLog := s.elapsed() >= m.cfg.Dead, voters.log
	if !late { // an earlier response stands in for a voter that has failed since
		peerLog = newerLog(peerLog, voters.absentLog)
	}
	var waiting *wire.Problem
	switch {
	case contradicted:
		waiting = m.cfg.behindProblem(newest)
	case len(voters.absent) > 0 && m.recovery.isLogIncomplete():
		waiting = m.cfg.waitingProblem("its log is incomplete, so it votes only when all other masters respond",
			"start "+strings.Join(voters.absent, ", "))
	case !late && (voters.unseen || len(absentNodes) > 0):
	case !enough && !s.currentPeer && s.elapsed() < chunkserversWait:
		waiting = m.cfg.waitingProblem("too few chunkservers have confirmed that its metadata is not older than their disks",
			fmt.Sprintf("start %s with their disks mounted; the master continues without them %v after its start", strings.Join(absentNodes, ", "), chunkserversWait))
	default:
		limit.Vote = true
	}
	// The voters were asked before the disks, and a leader may have advanced in
	// between. Only the next round can confirm that every log is behind.
	behind := ownLog.Compare(limit.Log) < 0 && peerLog.Compare(limit.Log) < 0
	if behind && s.wasBehind && (late || limit.Vote) {
		waiting = m.cfg.behindProblem(newest)
	}
	s.wasBehind = behind
	if s.elapsed() < peerLogsFor*m.cfg.Dead || m.recovery.isLogIncomplete() {
		limit.Log = newerLog(limit.Log, peerLog)
	}
	if ctx.Err() == nil {
		m.setWaiting(waiting)
	}
	return &limit, nil
}

func newerLog(a, b consensus.Position) consensus.Position {
	if a.Compare(b) < 0 {
		return b
	}
	return a
}

// voterReport is the result of asking the other voters once.
type voterReport struct {
	log       consensus.Position // the newest log of the voters that responded
	absent    []string           // names of the voters that did not respond as members
	absentLog consensus.Position // the newest log that an absent voter reported in an earlier round
	unseen    bool               // an absent voter has not responded in any round
}

// askVoters asks the other voters for their terms and logs.
func (s *startupCheck) askVoters(ctx context.Context, members []consensus.MemberStatus) (out voterReport) {
	m := s.m
	var voters []Peer
	for _, mem := range members {
		if !mem.Learner && mem.ID != m.id.Load() {
			voters = append(voters, Peer{mem.Name, m.trans.addr(mem.ID)})
		}
	}
	if len(members) == 0 { // it has just joined
		voters = m.cfg.otherMasters()
	}
	for i, st := range askEach(ctx, voters, func(ctx context.Context, p Peer) *wire.MasterState { return m.cfg.masterState(ctx, p.Addr) }) {
		firstLog, seen := s.firstLogs[voters[i].Addr]
		if st == nil || st.Member == 0 {
			out.absent = append(out.absent, voters[i].Name)
			out.absentLog, out.unseen = newerLog(out.absentLog, firstLog), out.unseen || !seen
			continue
		}
		if st.Asker != 0 && uint64(st.Asker) != m.id.Load() {
			m.fail(fmt.Errorf("%w: the log belongs to a previous master with the same name", consensus.ErrLogLost))
		}
		log := consensus.Position{Term: st.LastTerm, Index: st.LastIndex}
		if !seen { // later terms and entries began after this member started
			s.firstLogs[voters[i].Addr], s.term = log, max(s.term, st.Term)
		}
		s.currentPeer = s.currentPeer || st.Current
		out.log = newerLog(out.log, log)
	}
	return out
}

// askChunkservers asks the chunkservers that have not responded yet. It returns
// the names of those that still have not, and whether enough others have.
func (s *startupCheck) askChunkservers(ctx context.Context, view *placement.View) (absent []string, enough bool) {
	m := s.m
	addrs := append(m.cfg.knownAddrs(false), m.cfg.Addr) // the addresses in the state may be outdated
	for _, n := range view.Nodes {
		addrs = append(addrs, n.Addr)
	}
	slices.Sort(addrs)
	addrs = slices.DeleteFunc(slices.Compact(addrs), func(a string) bool { return s.disks[a] != nil })
	for i, reply := range askEach(ctx, addrs, m.cfg.diskPositions) {
		if reply != nil && (reply.Node == "" || len(reply.Disks) > 0) {
			s.disks[addrs[i]] = reply
		}
	}
	names := map[string]bool{}
	for _, reply := range s.disks {
		names[reply.Node] = true
	}
	for _, id := range view.NodeIDs() {
		if n := view.Nodes[id]; !names[n.Name] && s.disks[n.Addr] == nil {
			absent = append(absent, n.Name)
		}
	}
	all := len(view.Nodes)
	return absent, all-len(absent) >= min(all, max(all-1, 1), chunkserversNeeded)
}

// newestPosition returns the registered disk with the newest position, or one
// whose position contradicts this member's history.
func (s *startupCheck) newestPosition() (newest *behindError, contradicted bool, err error) {
	err = s.m.Read(func(tx meta.Tx) error {
		var at consensus.Position
		for _, addr := range slices.Sorted(maps.Keys(s.disks)) {
			for _, d := range s.disks[addr].Disks {
				if d.Position.Term == 0 || !knowsDisk(tx, &d) {
					continue
				}
				if before, _, err := beforeRestore(tx, d.UUID, d.Position); err != nil {
					return err
				} else if before {
					continue
				}
				found := &behindError{s.disks[addr].Node, d}
				if ruledOut, _, err := contradicts(tx, d.Position); ruledOut || err != nil {
					newest, contradicted = found, true
					return err
				}
				if p := (consensus.Position{Term: d.Position.Term, Index: d.Position.Index}); p.Compare(at) > 0 {
					newest, at = found, p
				}
			}
		}
		return nil
	})
	return newest, contradicted, err
}

// askEach calls ask for all targets at once, with a time limit, and returns the
// results in the order of the targets.
func askEach[T, R any](ctx context.Context, targets []T, ask func(context.Context, T) R) []R {
	return parallel.Map(ctx, joinAsk, targets, ask)
}

// masterState asks a master about itself. It returns nil without a response.
func (c *Config) masterState(ctx context.Context, addr string) *wire.MasterState {
	st := new(wire.MasterState)
	if c.RPC.Call(ctx, addr, &wire.GetMasterState{Name: c.Name}, st) != nil {
		return nil
	}
	return st
}

// diskPositions asks a node for the positions on its disks. It returns nil
// without a response, and an empty reply for a node without the chunkserver role.
func (c *Config) diskPositions(ctx context.Context, addr string) *wire.DiskPositions {
	reply := new(wire.DiskPositions)
	err := c.RPC.Call(ctx, addr, &wire.GetDiskPositions{}, reply)
	starting := addr == c.Addr && c.Chunkserver
	if err != nil && (ashlar.KindOf(err) != ashlar.Unsupported || starting) {
		return nil
	}
	return reply
}
