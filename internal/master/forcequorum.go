package master

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
)

// A forced quorum restores the cluster from the metadata of one master. That metadata may be older than the
// disks, so it is reconciled with them like a backup. See docs/internals/protocol/membership.md.

// forcedDir, in a master's directory, holds the copy of the metadata until it replaces the store.
const forcedDir = "forced.tmp"

// forceQuorum serves wire.ForceQuorum.
func (r *Role) forceQuorum(ctx context.Context, req *rpc.Request) (wire.Message, error) {
	q, c, t := req.Msg.(*wire.ForceQuorum), &r.cfg, r.now.Load()
	refuse := func(kind ashlar.Kind, err error) error { return ashlar.E("force quorum on", kind, q.Name, err) }
	if q.Name != c.Name {
		return nil, refuse(ashlar.Invalid, fmt.Errorf("the master at %s is %s", c.Addr, c.Name))
	}
	m := t.master
	if m == nil || m.node.Load() == nil || !m.initialised.Load() || c.recovery.damage() != nil {
		return nil, refuse(ashlar.Invalid, errors.New("this master is stopped, or its metadata is missing or damaged; `ashlar status` shows its state"))
	}
	if err := m.checkQuorumLost(ctx, r.describe(ctx, t)); err != nil {
		return nil, refuse(ashlar.Busy, err)
	}
	plan, err := m.planReplay(ctx)
	if err != nil {
		return nil, err
	}
	losses, err := m.forcedLosses(ctx, plan.reached)
	if err != nil || q.DryRun {
		return losses, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.ctx, cancel)()
	c.Logger.Warn("restarting the cluster with this master alone", "by", req.Peer.Name, "missing_changes", losses.Missing)
	return losses, r.restart(ctx, t, func() error {
		j := leader.NewJob()
		r.forcing.Store(j)
		defer r.forcing.Store(nil)
		j.Progress("copying the metadata", 0, 0)
		dir := path.Join(c.Dir, forcedDir)
		defer func() { _ = c.FS.RemoveAll(dir) }() // otherwise the next attempt does
		o := restartOptions{why: "the Raft log of master " + c.Name, by: req.Peer.Actor(), withoutMissing: true, progress: j.Progress}
		checkpoint, err := c.checkpointLog(ctx, dir, plan.committed, &o)
		if err != nil {
			return err
		}
		if plan.backup != "" {
			if newer, err := c.unpackNewest(ctx, plan.backup, path.Join(dir, restoreDir), &o); err == nil {
				checkpoint = newer
			} else {
				c.Logger.Warn("cannot use a metadata backup that is newer than this master", "err", err)
			}
		}
		_, err = c.restartFrom(ctx, checkpoint, o)
		return err
	})
}

// getForceState serves wire.GetForceState.
func (r *Role) getForceState(context.Context, *rpc.Request) (wire.Message, error) {
	if j := r.forcing.Load(); j != nil {
		return j.State()
	}
	return new(wire.JobState), nil
}

// checkQuorumLost returns an error if there is a better way to continue than with this master alone.
func (m *Master) checkQuorumLost(ctx context.Context, own *wire.Membership) error {
	peers := m.cfg.askPeers(ctx)
	for _, p := range append(peers, own) {
		if p.Leads {
			return fmt.Errorf("the cluster has a leader, %s, so it has not lost its quorum", p.Name)
		}
		if p.History > own.History {
			return fmt.Errorf("the cluster was already restarted from master %s", p.Name)
		}
	}
	st, err := m.node.Load().Status(ctx)
	if err != nil {
		return err
	}
	voters, responding := 0, 0
	best, bestLog := m.cfg.Name, consensus.Position{Term: st.LastTerm, Index: st.Last}
	states := askEach(ctx, own.Masters, func(ctx context.Context, mem wire.MasterAddr) *wire.MasterState {
		return m.cfg.masterState(ctx, mem.Addr)
	})
	for i, mem := range own.Masters {
		s := states[i]
		intact := s != nil && s.Member == mem.ID && !s.Damaged
		if !mem.Learner {
			voters++
			if intact {
				responding++
			}
		}
		if intact && bestLog.Compare(consensus.Position{Term: s.LastTerm, Index: s.LastIndex}) < 0 {
			best, bestLog = mem.Name, consensus.Position{Term: s.LastTerm, Index: s.LastIndex}
		}
	}
	behind := slices.ContainsFunc(m.problems(), func(p wire.Problem) bool { return p.Kind == wire.ProblemMastersBehind })
	switch {
	case responding > voters/2 && !behind:
		return fmt.Errorf("%d of %d masters respond, which is enough to elect a leader; `ashlar status` shows what they wait for", responding, voters)
	case best != m.cfg.Name:
		return fmt.Errorf("master %s has newer metadata; run `ashlar node force-quorum %[1]s` instead", best)
	}
	return nil
}

// replayPlan says how far the data disks can bring a surviving master.
type replayPlan struct {
	committed uint64 // the last entry that the master has applied
	backup    string // a backup that leads further than the master's own metadata, or ""
	reached   uint64 // the last entry after the replay
}

func (m *Master) planReplay(ctx context.Context) (p replayPlan, err error) {
	var addrs []string
	cluster, err := leader.Query(m, func(tx meta.Tx) (*meta.Cluster, error) {
		addrs = m.cfg.nodeAddrs(tx)
		return meta.LoadCluster(tx)
	})
	if p.committed = m.store.Applied(); err != nil || cluster == nil {
		return p, err
	}
	addrs = addrsOf(m.cfg.reachNodes(ctx, addrs))
	archive := backupfile.FindLogs(ctx, m.cfg.RPC.Call, addrs)
	p.reached, _ = archive.Extent(cluster.History, p.committed)
	for _, b := range m.cfg.backupPlaces().Backups(ctx, addrs) {
		if b.History == uint32(cluster.History) && b.Index > p.reached {
			p.backup = b.ID
			p.reached, _ = archive.Extent(cluster.History, b.Index)
		}
	}
	return p, nil
}

// forcedLosses returns what a restart from this master gives up, if the disks have the log up to an entry.
func (m *Master) forcedLosses(ctx context.Context, archived uint64) (*wire.ForcedQuorum, error) {
	node := m.node.Load()
	st, err := node.Status(ctx)
	if err != nil {
		return nil, err
	}
	out := new(wire.ForcedQuorum)
	for _, mem := range st.Members {
		if mem.ID != st.ID {
			out.Dropped = append(out.Dropped, wire.MasterAddr{ID: ashlar.MemberID(mem.ID), Name: mem.Name, Addr: m.addrOf(mem.Member), Learner: mem.Learner})
		}
	}
	if out.LastChange, err = leader.Query(m, meta.Time); err != nil {
		return nil, err
	}
	view, err := leader.Query(m, placement.Load)
	if err != nil {
		return nil, err
	}
	s := newStartupCheck(m, node)
	silent, _ := s.askChunkservers(ctx, view)
	out.Silent = silent[:min(len(silent), wire.SilentMax)]
	newest, contradicted, err := s.newestPosition()
	if err != nil {
		return nil, err
	}
	if newest != nil {
		if at := newest.disk.Position; archived > st.Last {
			out.Missing = max(at.Index, archived) - archived
		} else if contradicted || at.Term > st.LastTerm || at.Index > st.Last {
			out.Missing = max(at.Index, st.Last+1) - st.Last
		}
	}
	return out, nil
}

// checkpointLog makes a checkpoint of a stopped master's metadata below dir, and returns its path. The
// checkpoint ends at a committed entry, and o gets the rest of the log. The master's own files do not
// change, so it is still a valid member if the restart fails.
func (c *Config) checkpointLog(ctx context.Context, dir string, committed uint64, o *restartOptions) (checkpoint string, err error) {
	if err := errors.Join(c.FS.RemoveAll(dir), c.FS.MkdirAll(dir)); err != nil {
		return "", err
	}
	checkpoint = path.Join(dir, "checkpoint")
	save := func(o kv.Options, change func(*kv.Store) error) error {
		store, err := kv.Open(o)
		if err != nil {
			return err
		}
		if err = change(store); err == nil {
			_, err = store.Checkpoint(checkpoint)
		}
		return errors.Join(err, store.Close())
	}
	if err := save(c.storeOptions(), func(*kv.Store) error { return nil }); err != nil {
		return "", err
	}
	scratch := c.stagingOptions(path.Join(dir, StoreDir))
	if err := kv.Replace(scratch, checkpoint); err != nil {
		return "", err
	}
	return checkpoint, save(scratch, func(store *kv.Store) error {
		entries, err := consensus.EntriesAfter(c.FS, path.Join(c.Dir, LogDir), store.Applied())
		if err != nil || len(entries) == 0 {
			return err
		}
		n := min(max(committed, store.Applied())-store.Applied(), uint64(len(entries)))
		o.uncommitted = entries[n:]
		return c.applyEntries(ctx, store, entries[:n])
	})
}
