package chunkserver

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/chunkserver/scrub"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// replica is one disk's membership in one placement group. It runs the group's state machine, and passes
// the resulting actions to its components.
type replica struct {
	l      *incarnation
	d      *disk
	group  ashlar.PGID
	listed atomic.Bool    // the masters list this member
	work   sync.WaitGroup // actions in progress

	powerLoss *powerLoss   // as of the creation of the replica
	before    ashlar.Epoch // the result of lastActiveEpoch at that time
	// orderMissed says that an offline member has missed a truncation or merge since that time.
	orderMissed atomic.Bool
	// copiedAt is the clock.Time at which this replica last sent all its data to another one, or 0.
	copiedAt atomic.Int64

	mu        sync.Mutex
	sm        *replication.Group
	made      clock.Time    // when it was created, or adopted into a newer epoch
	news      chan struct{} // closed and replaced whenever the phase or epoch may have changed
	jobs      map[ashlar.DiskID]*job
	recovered bool // suspect chunks were verified
	closing   bool
	yielded   clock.Time // when it last agreed to hand over the primary's role; 0 for never

	// Components for clients' requests.
	layers     layerGate
	space      spaceGate
	permits    permits
	localReads localReads
	notices    commitNotices

	// Components for changes of the epoch.
	epochs    epochRecorder
	takeover  takeover
	postponed postponedRecovery
	renewal   renewal

	// Components for background work.
	inventory inventory
	compared  comparedChunks
	target    resyncTarget
	merger    merger
	repairs   repairQueue
	peerSync  peerSync
	scrubs    scrub.Tracker
}

// job is the context of the work for one member. It ends with the epoch, or when the member's resync restarts.
type job struct {
	ctx    context.Context
	cancel context.CancelFunc
}

func newReplica(l *incarnation, d *disk, k replicaKey) *replica {
	t := &replica{
		l: l, d: d, group: k.group, made: l.s.clk.Now(), news: make(chan struct{}), jobs: map[ashlar.DiskID]*job{},
		inventory: inventory{d.store, k.group},
		recovered: !d.needsRecovery(k.group) && !d.store.InventoryRebuilt(k.group),
	}
	t.layers.t, t.space.t, t.permits.t, t.localReads.t = t, t, t, t
	t.notices.t, t.renewal.t, t.target.t, t.merger.t = t, t, t, t
	t.takeover = takeover{t, make(chan struct{}, reconcileParallel)}
	t.repairs.t, t.repairs.pending = t, map[wire.ChunkKey]bool{}
	t.epochs.d, t.epochs.group = d, k.group
	t.before, t.powerLoss = lastActiveEpoch(d.store, k), newPowerLoss(d.store, k)
	t.postponed.init(t)
	o := replication.Options{Slots: d.slots.of(k.group), Gate: t.gate, Announces: l.promised.Load, Restored: d.slots.restore(k.group)}
	o.Results, o.Sessions = l.s.cfg.Limits.Results, l.s.cfg.Limits.Sessions
	o.Horizons, o.Amnesia = d.slots.forgotten()
	if d.store.BootChanged() {
		o.Amnesia = max(o.Amnesia, ashlar.SessionID(l.s.firstSession.Load()))
	}
	t.sm = replication.New(k.disk, o)
	return t
}

// gate is the state machine's last check before it starts a write. t.mu is held.
func (t *replica) gate(op *replication.Op) error {
	if t.l.fenced(op.Write.Session) {
		return ashlar.NoSession
	}
	if err := t.layers.checkWrite(op.Write); err != nil {
		return err
	}
	t.localReads.lower.beforeWrite(op.Write.Layer, t.l.s.clk)
	return t.permits.check(op.Write)
}

// step calls f on the state machine, and performs the resulting actions. It returns the actions that
// send and apply the write mine, which the caller must perform.
func (t *replica) step(mine *replication.Op, f func(g *replication.Group)) (own []replication.Action) {
	t.mu.Lock()
	phase, epoch := t.sm.Phase(), t.sm.Epoch()
	f(t.sm)
	acts := append(make([]replication.Action, 0, 3), t.sm.Actions()...) // on the stack
	for i := range acts {
		t.prepare(&acts[i])
	}
	if t.sm.Phase() != phase || t.sm.Epoch() != epoch {
		close(t.news)
		t.news = make(chan struct{})
	}
	t.localReads.publish()
	t.mu.Unlock()
	for i := range acts {
		a := &acts[i]
		if mine != nil && a.Op == mine && (a.Kind == replication.ActApply || a.Kind == replication.ActSend) {
			own = append(slices.Grow(own, len(acts)-i), *a)
		} else {
			t.perform(a)
		}
	}
	return own
}

// prepare does the part of an action that must be done in order. t.mu must be
// held.
func (t *replica) prepare(a *replication.Action) {
	switch a.Kind {
	case replication.ActStop:
		for d, j := range t.jobs {
			if a.Disk == 0 || a.Disk == d {
				j.cancel()
				delete(t.jobs, d)
			}
		}
	case replication.ActSend, replication.ActApply:
		writeOf(a.Op).retain()
		t.work.Add(1)
	case replication.ActFinish, replication.ActGrant, replication.ActServe:
	default:
		t.work.Add(1)
	}
}

// job returns the context of the work for a member in an epoch.
func (t *replica) job(d ashlar.DiskID, e ashlar.Epoch) context.Context {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sm.Epoch() != e {
		ctx, cancel := context.WithCancel(t.l.ctx)
		cancel()
		return ctx
	}
	j := t.jobs[d]
	if j == nil {
		j = &job{}
		j.ctx, j.cancel = context.WithCancel(t.l.ctx)
		if t.closing {
			j.cancel()
		}
		t.jobs[d] = j
	}
	return j.ctx
}

// localJob returns the context of this replica's own work in an epoch.
func (t *replica) localJob(e ashlar.Epoch) context.Context { return t.job(t.d.number(), e) }

func (t *replica) perform(a *replication.Action) {
	if a.Kind == replication.ActFinish { // every write ends here, so avoid the allocation of act
		writeOf(a.Op).finish(a.Err)
		return
	}
	act := *a
	run := func(f func()) {
		go func() {
			defer t.work.Done()
			f()
		}()
	}
	switch act.Kind {
	case replication.ActApply:
		run(func() { writeOf(act.Op).apply(&act) })
	case replication.ActSend:
		go newDelivery(t, &act).finish()
	case replication.ActGrant:
		close(act.Span.Owner.(chan struct{}))
	case replication.ActRecord:
		run(func() { t.record(act.Epoch) })
	case replication.ActAdopt:
		run(func() { t.takeover.adopt(t.peer(act.Disk, act.Epoch)) })
	case replication.ActEqualise:
		run(func() { t.takeover.reconcile(&act) })
	case replication.ActResolve:
		run(func() { t.takeover.sendResults(t.peer(act.Disk, act.Epoch)) })
	case replication.ActServe:
		t.l.s.log.Info("serving a placement group as its primary", "group", t.group, "epoch", act.Epoch, "disk", t.d.path)
		(&recovery{t: t, epoch: act.Epoch}).start()
	case replication.ActCatchup:
		run(func() { t.l.queue.add(t, &act) })
	case replication.ActReport:
		run(func() { t.peer(act.Disk, act.Epoch).reportFailure(act.Err) })
	case replication.ActAnnounce:
		run(func() { t.reportChange(act.Epoch) })
	case replication.ActFinish, replication.ActStop:
	}
}

// noteAdoption notes that a primary moves this replica to a newer epoch. The masters' reply to an
// earlier watch may not list the replica.
func (t *replica) noteAdoption(e ashlar.Epoch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e > t.sm.Epoch() {
		t.made = t.l.s.clk.Now()
		t.listed.Store(false)
	}
}

// unlistedSince reports whether the reply to a watch that was sent at a time must list this replica,
// if it is still a member.
func (t *replica) unlistedSince(sent clock.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.listed.Load() || t.made.Before(sent)
}

// configure passes a configuration to the state machine.
func (t *replica) configure(cfg ashlar.Group) {
	t.step(nil, func(g *replication.Group) { g.Configure(cfg) })
}

// record makes the epoch durable (I-4).
func (t *replica) record(e ashlar.Epoch) {
	t.mu.Lock()
	cfg := *t.sm.Config()
	t.mu.Unlock()
	if cfg.Epoch != e {
		return
	}
	if cfg.Primary() != cfg.Index(t.d.number()) {
		t.scrubs.NoteDemotion()
	}
	if err := t.epochs.record(cfg, t.powerLoss); err != nil {
		t.l.s.log.Error("cannot record the new epoch of a placement group on disk", "group", t.group, "epoch", e, "err", err)
		return // the disk is lost, and with it this replica
	}
	if e > 1 && cfg.Count(ashlar.InSync) == len(cfg.Members) {
		// Not up to e: a member may fail before it has recorded this epoch.
		t.d.store.ForgetDeletions(t.group, e-1)
	}
	t.step(nil, func(g *replication.Group) { g.Recorded(e) })
	t.repairs.poll()
}

// close ends the replica. Writes fail with err once their disk operations have ended.
func (t *replica) close(err error) {
	t.mu.Lock()
	t.closing = true
	t.mu.Unlock()
	t.step(nil, func(g *replication.Group) { g.Close(err) })
}

// isClosing reports whether the replica is being closed, or its incarnation is over.
func (t *replica) isClosing() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.closing || t.l.ctx.Err() != nil
}

// wait returns when the replica is closed and all its actions have ended.
func (t *replica) wait() {
	_ = t.until(context.Background(), func(*replication.Group) (bool, error) { return false, nil })
	t.work.Wait()
}

// until waits until ok, called with t.mu held, returns true or an error, or
// ctx ends. ok is asked again after every change of phase or epoch.
func (t *replica) until(ctx context.Context, ok func(g *replication.Group) (bool, error)) error {
	for {
		t.mu.Lock()
		done, err := ok(t.sm)
		news := t.news
		closed := t.sm.Phase() == replication.Closed
		t.mu.Unlock()
		if done || err != nil {
			return err
		}
		if closed {
			return ashlar.NotReady
		}
		select {
		case <-news:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// notify makes the goroutines that wait in replica.until check their conditions again.
// A change of the phase or epoch does not need it.
func (t *replica) notify() {
	t.mu.Lock()
	close(t.news)
	t.news = make(chan struct{})
	t.mu.Unlock()
}

// fence fails the queued writes of an expired session, and waits for its writes in flight. It returns
// false if the incarnation is over. It does not wait for a failed disk. That disk acknowledges nothing,
// and its pending writes end before its next epoch, so they cannot overwrite a later write.
func (t *replica) fence(id ashlar.SessionID) bool {
	for {
		clean := false
		t.step(nil, func(g *replication.Group) { clean = g.Fence(id) })
		if clean || t.d.failed() != nil {
			return true
		}
		t.l.s.sleep(t.l.ctx, retryMin)
		if t.l.ctx.Err() != nil {
			return false
		}
	}
}

// damage returns the damaged ranges that an error reports.
func damage(err error) []chunkstore.Region {
	if d, ok := errors.AsType[*chunkstore.Damage](err); ok {
		return d.Regions
	}
	return nil
}

// enter counts a change of the disk that a primary ordered (I-4); the caller
// calls exit. It fails once the epoch's jobs are canceled, because the caller may then lack replies.
func (t *replica) enter(e ashlar.Epoch) error {
	if t.isClosing() {
		return ashlar.NotReady
	}
	var err error
	t.step(nil, func(g *replication.Group) { err = g.Enter(e) })
	return err
}

func (t *replica) exit() { t.step(nil, func(g *replication.Group) { g.Leave() }) }

// checkEpoch checks that a primary's request carries this member's epoch (I-4), for
// requests that change nothing here.
func (t *replica) checkEpoch(e ashlar.Epoch) error {
	err := t.enter(e)
	if err == nil {
		t.exit()
	}
	return err
}

// guarded runs a change of the local disk that is not a write of the group:
// no newer epoch is recorded before it ended.
func (t *replica) guarded(e ashlar.Epoch, f func() error) error {
	if err := t.enter(e); err != nil {
		return err
	}
	defer t.exit()
	return f()
}

func (t *replica) key(k wire.ChunkKey) chunkstore.Key {
	return chunkstore.Key{Group: t.group, Layer: k.Layer, Index: k.Index}
}
