package chunkserver

import (
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// stepTime is how long a member works on one request of a resync. It then finishes the current
// item and answers how far it came.
const stepTime = 400 * time.Millisecond

// resync brings one syncing member of one group up to date. It finds the chunks that differ, and passes
// them to its copier and its remover.
type resync struct {
	*resyncLink
	copier  *chunkCopier
	remover *chunkRemover

	target ashlar.Member // as of the start

	barrier uint64 // the member receives every write after this one
	attach  uint64 // the attachment it belongs to
	copies  int    // the group's in-sync replicas
	paused  bool   // it has data to send, but its pool's repair is paused; guarded by resyncQueue.mu
	// full says that all chunks are compared, because the list of changes is unknown or was not enough.
	full bool
	// done are the chunks from the list of changes that need nothing more.
	done map[wire.ChunkKey]bool
	// memberFull says that the last attempt has failed for lack of space on the member.
	memberFull bool
}

func newResync(t *replica, a *replication.Action) *resync {
	t.mu.Lock()
	cfg := t.sm.Config()
	copies, pool, target := cfg.Count(ashlar.InSync), cfg.Pool, ashlar.Member{Disk: a.Disk}
	if i := cfg.Index(a.Disk); i >= 0 && cfg.Epoch == a.Epoch { // otherwise the resync ends at once
		target = cfg.Members[i]
	}
	t.mu.Unlock()
	link := &resyncLink{t: t, member: a.Disk, epoch: a.Epoch, pool: pool, ctx: t.job(a.Disk, a.Epoch)}
	copier := &chunkCopier{resyncLink: link, unit: copyUnit}
	return &resync{
		resyncLink: link, copier: copier, remover: &chunkRemover{resyncLink: link, copier: copier},
		target: target, barrier: a.Committed, attach: a.Num, copies: copies, done: map[wire.ChunkKey]bool{},
	}
}

// run repeats the resync until it succeeds, the epoch ends, or its pool's repair is paused.
func (c *resync) run() (paused bool) {
	l := c.t.l
	k := replicaKey{c.member, c.t.group}
	defer func() {
		if !paused {
			l.estimates.over(k)
		}
	}()
	for pause := newBackoff(); c.ctx.Err() == nil; {
		err := c.runAttempt()
		c.memberFull = errors.Is(err, ashlar.NoSpace)
		if err == nil {
			l.s.log.Info("resynchronized a replica", "group", c.t.group, "disk", c.member, "incremental", !c.full)
			err = c.reportSynced()
		}
		if err == nil {
			l.silences.heard(k)
			l.estimates.synced(k, l.s.clk.Now())
		}
		if err == nil || c.ctx.Err() != nil {
			return false
		}
		if errors.Is(err, errPaused) {
			return true
		}
		l.s.log.Warn("resynchronization of a replica failed; retrying", "group", c.t.group, "disk", c.member, "err", err)
		pause.Wait(c.ctx, l.s.clk)
	}
	return false
}

func (c *resync) reportSynced() error {
	l := c.t.l
	ok := false
	c.t.step(nil, func(g *replication.Group) { ok = g.Promise(c.member, c.epoch, c.attach) })
	if !ok {
		return nil // the member was reattached meanwhile; another resync follows
	}
	err := l.s.cfg.Leader.Call(c.ctx, &wire.ReportSynced{Session: l.session, Group: c.t.group, Epoch: c.epoch, Disk: c.member}, nil)
	if err != nil && l.lost(err) {
		return nil
	}
	if errors.Is(err, ashlar.WrongEpoch) {
		return nil
	}
	return err
}

// runAttempt makes one attempt. The member receives every write since the barrier. Each range is locked
// while it is copied, so a copy never overwrites newer data.
func (c *resync) runAttempt() error {
	t := c.t
	rep, err := c.begin()
	if err != nil {
		return err
	}
	if err := sendUncompared(c.resyncLink); err != nil {
		return err
	}
	layers := layerSender{resyncLink: c.resyncLink, remover: c.remover}
	if err := layers.sendLayers(rep); err != nil {
		return err
	}
	if err := c.updateChunks(rep); err != nil {
		return err
	}
	t.l.estimates.sentAll(replicaKey{c.member, t.group}, t.l.s.clk.Now())
	if err := layers.sendHidden(); err != nil {
		return err
	}
	if err := layers.dropDeleted(); err != nil {
		return err
	}
	if err := c.resendStacked(); err != nil {
		return err
	}
	if err := c.syncCopies(); err != nil {
		return err
	}
	if totals, _ := t.d.store.Totals(t.group); rep.Since == 0 && totals.Chunks > 0 {
		t.copiedAt.Store(int64(t.l.s.clk.Now()))
	}
	return c.call(&wire.CatchupEnd{Disk: c.member, Group: t.group, Epoch: c.epoch, Pass: c.pass}, nil)
}

// begin starts an attempt, and returns what the member says that it lacks.
func (c *resync) begin() (*wire.CatchupReply, error) {
	t := c.t
	err := t.until(c.ctx, func(*replication.Group) (bool, error) { return t.recovered, nil })
	if err != nil {
		return nil, err
	}
	if err := c.call(&wire.ReplicaCommit{Disk: c.member, Group: t.group, Epoch: c.epoch, Committed: c.barrier}, nil); err != nil {
		return nil, err
	}
	// Catchup makes the member open its unsynced chunks. After this it has few.
	if err := c.syncCopies(); errors.Is(err, ashlar.Unsupported) {
		c.older, c.full = true, true
	} else if err != nil {
		return nil, err
	}
	// A freeze or truncation that began before the member was attached does not reach it. It must
	// end first, so that its generation and layers are among those that are sent.
	if err := c.awaitChanges(); err != nil {
		return nil, err
	}
	c.pass = t.l.passes.Add(1)
	req, rep := &wire.Catchup{Disk: c.member, Group: t.group, Epoch: c.epoch, Pass: c.pass}, new(wire.CatchupReply)
	t.mu.Lock()
	req.Inflight, req.Horizons = t.sm.Results()
	t.mu.Unlock()
	req.Horizons = req.Horizons[:min(len(req.Horizons), wire.InflightMax)]
	return rep, c.call(req, rep)
}

// changedInEpoch lists the chunks that have changed in this epoch. The member may apply a write before
// this replica does, so the list is made after the writes in progress.
func (c *resync) changedInEpoch() (keys []wire.ChunkKey, known bool, err error) {
	if err := c.awaitChanges(); err != nil {
		return nil, false, err
	}
	return c.t.inventory.changedSince(c.epoch-1, false)
}
