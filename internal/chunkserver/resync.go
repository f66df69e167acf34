package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// stepTime is how long a member works on one request of a resync. It then finishes the current
// item and answers how far it came.
const stepTime = 400 * time.Millisecond

// resyncQueue runs the resyncs of an incarnation: a few at a time, groups with the
// fewest copies first.
type resyncQueue struct {
	l *incarnation

	mu      sync.Mutex
	waiting []*resync
	running map[*resync]struct{}
	wake    chan struct{}
}

// resync brings one syncing member of one group up to date.
type resync struct {
	t       *replica
	member  ashlar.DiskID
	epoch   ashlar.Epoch
	barrier uint64
	attach  uint64 // the attachment it belongs to
	pass    uint64 // of the attempt
	copies  int
	pool    uint32
	ctx     context.Context
	paused  bool // it has data to send, which it may not; guarded by resyncQueue.mu
	// from is the first chunk that no attempt has copied yet. Those before need
	// nothing more: while the attachment lasts every write goes to the member.
	// Of that chunk the regions below copied are done, too. Across attachments
	// it is the member that knows how far it is: its mark.
	from   wire.ChunkKey
	copied uint32
	// older says that the member's release is before 0.9.0; see resync_older.go.
	older bool
	// full says that all chunks are compared, because the list of changes is unknown or was not enough.
	full bool
	// done are the chunks from the list of changes that need nothing more.
	done map[wire.ChunkKey]bool
	// unit is how much of a chunk is read at a time.
	unit uint32
	// unsynced is what was sent since the last SyncCopies.
	unsynced backlog
	// sentAsLost are the chunks that the member was told are lost on every replica.
	sentAsLost []chunkstore.Key
	damage     damageWait
	// extra are the chunks that the member is to remove when all copying is done.
	extra []wire.ChunkKey
	// removedBelow are those that it was told to remove from a layer under another.
	removedBelow []wire.ChunkKey
	// memberFull says that the last attempt has failed for lack of space on the member.
	memberFull bool
}

func newResyncQueue(l *incarnation) *resyncQueue {
	return &resyncQueue{l: l, running: map[*resync]struct{}{}, wake: make(chan struct{}, 1)}
}

// add puts a resync in line.
func (q *resyncQueue) add(t *replica, a *replication.Action) {
	t.mu.Lock()
	copies, pool := t.sm.Config().Count(ashlar.InSync), t.sm.Config().Pool
	t.mu.Unlock()
	c := &resync{t: t, member: a.Disk, epoch: a.Epoch, barrier: a.Committed, attach: a.Num, copies: copies, pool: pool, ctx: t.job(a.Disk, a.Epoch)}
	c.unit, c.done = copyUnit, map[wire.ChunkKey]bool{}
	totals, _ := t.d.store.Totals(t.group)
	q.l.estimates.waits(replicaKey{c.member, t.group}, totals.Bytes)
	q.mu.Lock()
	q.waiting = append(q.waiting, c)
	q.mu.Unlock()
	q.kick()
}

func (q *resyncQueue) kick() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// run starts resyncs until the incarnation ends.
func (q *resyncQueue) run() {
	for {
		for c := q.pick(); c != nil; c = q.pick() {
			started := q.l.spawn(func() {
				paused := c.run()
				q.mu.Lock()
				delete(q.running, c)
				if c.paused = paused; paused {
					q.waiting = append(q.waiting, c)
				}
				q.mu.Unlock()
				q.kick()
			})
			if !started {
				return
			}
		}
		select {
		case <-q.wake:
		case <-q.l.ctx.Done():
			return
		}
	}
}

// pick takes the resync of the group with the fewest copies.
func (q *resyncQueue) pick() *resync {
	q.mu.Lock()
	defer q.mu.Unlock()
	best, rules := -1, *q.l.rules.Load()
	for i, c := range q.waiting {
		if c.paused && rules[c.pool].Paused && c.ctx.Err() == nil {
			continue
		}
		if (best < 0 || c.copies < q.waiting[best].copies) && q.mayStart(c) {
			best = i
		}
	}
	if best < 0 {
		return nil
	}
	c := q.waiting[best]
	q.waiting = append(q.waiting[:best], q.waiting[best+1:]...)
	q.running[c] = struct{}{}
	return c
}

// run repeats the resync until it succeeds, or the epoch is over. If the repair of its
// pool is paused it gives way to others, and says so.
func (c *resync) run() (paused bool) {
	l := c.t.l
	k := replicaKey{c.member, c.t.group}
	defer func() {
		if !paused {
			l.estimates.over(k)
		}
	}()
	for pause := newBackoff(); c.ctx.Err() == nil; {
		err := c.all()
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
		return nil // it began anew meanwhile; another resync follows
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

func (c *resync) call(req, reply wire.Message) error {
	return c.t.peer(c.member, c.epoch).call(c.ctx, req, reply)
}

// attempt addresses the member in the present attempt.
func (c *resync) attempt() wire.Attempt {
	return wire.Attempt{Disk: c.member, Group: c.t.group, Epoch: c.epoch, Pass: c.pass}
}

// checkProgress fails unless a member's reply covers between one and all items of the request.
func (c *resync) checkProgress(done, asked int) error {
	if done < 1 || done > asked {
		return ashlar.E("resynchronize", ashlar.Invalid, c.t.subject(),
			fmt.Errorf("disk %d answered for %d of %d items (a bug or version mismatch in the sender)", c.member, done, asked))
	}
	return nil
}

// all is one attempt. Every write since the barrier goes to the member too,
// and each range is copied with writes to it kept out, so that a copy never
// overwrites what is newer.
func (c *resync) all() error {
	t := c.t
	rep, err := c.begin()
	if err != nil {
		return err
	}
	differing, err := c.sendLayers(rep)
	if err != nil {
		return err
	}
	if err := c.chunks(rep); err != nil {
		return err
	}
	t.l.estimates.sentAll(replicaKey{c.member, t.group}, t.l.s.clk.Now())
	if err := c.sendHidden(differing); err != nil {
		return err
	}
	if err := c.dropDeleted(differing); err != nil {
		return err
	}
	if err := c.completed(); err != nil {
		return err
	}
	if err := c.syncCopies(); err != nil {
		return err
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
	// A freeze or cut that began before the member was attached does not reach it. It must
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

// awaitChanges waits until the writes and other changes in progress have ended on all replicas.
func (c *resync) awaitChanges() error {
	return c.t.quiesce(c.ctx, c.epoch, nil)
}

// changedInEpoch lists the chunks that have changed in this epoch. The member may apply a write before
// this replica does, so the list is made after the writes in progress.
func (c *resync) changedInEpoch() (keys []wire.ChunkKey, known bool, err error) {
	if err := c.awaitChanges(); err != nil {
		return nil, false, err
	}
	return c.t.inventory.changedSince(c.epoch-1, false)
}

// syncCopies waits until the member has synced nearly all that it was sent. No client waits meanwhile.
func (c *resync) syncCopies() error {
	for rep := (wire.StepReply{}); rep.Done == 0 && !c.older; {
		if err := c.call(&wire.SyncCopies{Attempt: c.attempt()}, &rep); err != nil {
			return err
		}
	}
	c.unsynced = backlog{}
	return nil
}
