package chunkserver

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/chunkserver/scrub"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/localread"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// replica runs one replication.Group: it carries out the actions and reports
// them back.
type replica struct {
	l      *incarnation
	d      *disk
	group  ashlar.PGID
	listed atomic.Bool // the masters list this member

	epochs    epochRecorder
	postponed postponedRecovery
	powerLoss *powerLoss // as of the time when the replica was made
	// orderMissed says that an offline member has missed a truncation or merge since the replica was made.
	orderMissed atomic.Bool

	mu        sync.Mutex
	sm        *replication.Group
	made      clock.Time    // or put into a newer epoch by a primary
	news      chan struct{} // closed and replaced whenever the phase or epoch may have changed
	jobs      map[ashlar.DiskID]*job
	recovered bool         // suspect chunks were verified
	before    ashlar.Epoch // the result of lastActiveEpoch when the replica was made
	noRoom    clock.Time   // until when a member is taken to be full, 0 if none was found so; guarded by mu
	asking    sync.Mutex   // whether it still is; one write asks, and others wait
	closing   bool
	notices   commitNotices
	renewal   renewal
	yielded   clock.Time // when it last agreed to hand over the primary's role; 0 for never
	permits   permits
	scrubs    scrub.Tracker

	target resyncTarget

	// cuts are those known to be made on all members, in cutsEpoch.
	cuts      map[ashlar.LayerID]ashlar.Generation
	cutsEpoch ashlar.Epoch
	// deleted are layers that were deleted in deletedEpoch, in their order.
	deleted      map[ashlar.LayerID]struct{}
	deletedOrder []deletedLayer
	deletedEpoch ashlar.Epoch

	unfinished sync.Map // partialRemoval by layer
	merger     merger

	repairs repairQueue

	beside     *localread.Slot // for processes that read the files themselves; nil until one asked
	changes    uint64          // of the files, that beside tells of
	lowerReads lowerReads

	work       sync.WaitGroup // actions being carried out
	equalising chan struct{}  // one for each range being made equal
}

// job is what is being done for one member in one epoch; it ends when the
// epoch does or when the member must begin anew.
type job struct {
	ctx    context.Context
	cancel context.CancelFunc
}

// waiter is what a write waits with.
type waiter struct {
	done chan struct{}
	err  error
	// parked: it was done perhaps when its session had been fenced for long.
	parked bool
	// users are those who still read the payload, and reads how many they are.
	users sync.WaitGroup
	reads atomic.Int32
	then  func() // called when the write is over, if not nil; it must not block
}

func (w *waiter) use() {
	w.reads.Add(1)
	w.users.Add(1)
}

func (w *waiter) used() {
	w.reads.Add(-1)
	w.users.Done()
}

func newReplica(l *incarnation, d *disk, k replicaKey) *replica {
	t := &replica{
		l: l, d: d, group: k.group, made: l.s.clk.Now(), news: make(chan struct{}), jobs: map[ashlar.DiskID]*job{},
		equalising: make(chan struct{}, equaliseParallel),
		recovered:  !d.needsRecovery(k.group) && !d.store.InventoryRebuilt(k.group),
	}
	t.target.t = t
	t.repairs.t, t.repairs.pending = t, map[wire.ChunkKey]bool{}
	t.merger.t = t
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

// gate is asked about a write before it is started. t.mu is held.
func (t *replica) gate(op *replication.Op) error {
	if t.l.fenced(op.Write.Session) {
		return ashlar.NoSession
	}
	if op.Write.Gen < t.generation(op.Write.Layer, op.Write.Chunk) {
		return ashlar.WrongGeneration // I-10
	}
	if t.isDeleted(op.Write.Layer) {
		return ashlar.Stale
	}
	t.noteCut(op.Write.Layer, op.Write.Gen)
	t.lowerReads.beforeWrite(op.Write.Layer, t.l.s.clk)
	return t.permitted(op.Write)
}

// step calls f on the state machine and carries out what follows. What is to
// be sent and applied of mine is returned instead, for the caller to do itself.
func (t *replica) step(mine *replication.Op, f func(g *replication.Group)) (own []replication.Action) {
	t.mu.Lock()
	phase, epoch := t.sm.Phase(), t.sm.Epoch()
	f(t.sm)
	acts := append([]replication.Action(nil), t.sm.Actions()...)
	for i := range acts {
		t.claim(&acts[i])
	}
	if t.sm.Phase() != phase || t.sm.Epoch() != epoch {
		close(t.news)
		t.news = make(chan struct{})
	}
	t.tellBeside()
	t.mu.Unlock()
	for i := range acts {
		a := &acts[i]
		if mine != nil && a.Op == mine && (a.Kind == replication.ActApply || a.Kind == replication.ActSend) {
			own = append(own, *a)
		} else {
			t.perform(a)
		}
	}
	return own
}

// claim does the part of an action that must be done in order. t.mu must be
// held.
func (t *replica) claim(a *replication.Action) {
	switch a.Kind {
	case replication.ActStop:
		for d, j := range t.jobs {
			if a.Disk == 0 || a.Disk == d {
				j.cancel()
				delete(t.jobs, d)
			}
		}
	case replication.ActSend, replication.ActApply:
		a.Op.Wait.(*waiter).use()
		t.work.Add(1)
	case replication.ActFinish, replication.ActGrant, replication.ActServe:
	default:
		t.work.Add(1)
	}
}

// job returns the context of what is done for a member in an epoch.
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

func (t *replica) perform(a *replication.Action) {
	act := *a
	run := func(f func()) {
		go func() {
			defer t.work.Done()
			f()
		}()
	}
	switch act.Kind {
	case replication.ActApply:
		run(func() { t.apply(&act) })
	case replication.ActSend:
		go t.deliver(&act).finish()
	case replication.ActFinish:
		w := act.Op.Wait.(*waiter)
		w.err = act.Err
		if w.parked && w.err == nil && t.l.fenced(act.Op.Write.Session) {
			w.err = ashlar.OutcomeUnknown
		}
		close(w.done)
		if w.then != nil {
			w.then()
		}
	case replication.ActGrant:
		close(act.Span.Owner.(chan struct{}))
	case replication.ActRecord:
		run(func() { t.record(act.Epoch) })
	case replication.ActAdopt:
		run(func() { t.adopt(&act) })
	case replication.ActEqualise:
		run(func() { t.equalise(&act) })
	case replication.ActResolve:
		run(func() { t.resolve(&act) })
	case replication.ActServe:
		t.l.s.log.Info("serving a placement group as its primary", "group", t.group, "epoch", act.Epoch, "disk", t.d.path)
		(&recovery{t: t, epoch: act.Epoch}).start()
	case replication.ActCatchup:
		run(func() { t.l.queue.add(t, &act) })
	case replication.ActReport:
		run(func() { t.report(&act) })
	case replication.ActAnnounce:
		run(func() { t.reportChange(act.Epoch) })
	case replication.ActStop:
	}
}

// adopted notes that a primary puts this replica into a newer epoch: an answer of
// the masters that was asked for before may not list it.
func (t *replica) adopted(e ashlar.Epoch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e > t.sm.Epoch() {
		t.made = t.l.s.clk.Now()
		t.listed.Store(false)
	}
}

// unlistedSince tells whether the masters, asked at a time, must know of this
// replica if it is still to be.
func (t *replica) unlistedSince(sent clock.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.listed.Load() || t.made.Before(sent)
}

// configure tells of a configuration.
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

// close ends the replica: writes fail with err once the disk is quiet.
func (t *replica) close(err error) {
	t.mu.Lock()
	t.closing = true
	t.mu.Unlock()
	t.step(nil, func(g *replication.Group) { g.Close(err) })
}

// ends tells whether the replica is being closed, or its incarnation is over.
func (t *replica) ends() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.closing || t.l.ctx.Err() != nil
}

// wait returns when nothing of the replica is being done any more.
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

// changed wakes those who wait for something that is not the phase.
func (t *replica) changed() {
	t.mu.Lock()
	close(t.news)
	t.news = make(chan struct{})
	t.mu.Unlock()
}

// lock puts a span in line and waits until it is granted. It fails when the
// epoch is not e any more, or ctx ends.
func (t *replica) lock(ctx context.Context, e ashlar.Epoch, s *replication.Span) error {
	granted := make(chan struct{})
	s.Owner = granted
	var ok bool
	err := error(nil)
	t.step(nil, func(g *replication.Group) {
		if err = g.Ready(e); err == nil {
			ok = g.Line(s)
		}
	})
	if err != nil || ok {
		return err
	}
	if err = t.awaitGrant(ctx, e, granted); err != nil {
		t.unlock(s)
	}
	return err
}

// awaitGrant waits for a span that is in line.
func (t *replica) awaitGrant(ctx context.Context, e ashlar.Epoch, granted <-chan struct{}) error {
	for {
		t.mu.Lock()
		news, now, closed := t.news, t.sm.Epoch(), t.sm.Phase() == replication.Closed
		t.mu.Unlock()
		if now != e || closed {
			return ashlar.WrongEpoch
		}
		select {
		case <-granted:
			return nil
		case <-news:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// lockAll locks several spans. It queues them together, so two callers cannot
// deadlock.
func (t *replica) lockAll(ctx context.Context, e ashlar.Epoch, spans []*replication.Span) error {
	if len(spans) == 1 {
		return t.lock(ctx, e, spans[0])
	}
	var err error
	var waits []chan struct{}
	t.step(nil, func(g *replication.Group) {
		if err = g.Ready(e); err != nil {
			return
		}
		for _, s := range spans {
			granted := make(chan struct{})
			if s.Owner = granted; !g.Line(s) {
				waits = append(waits, granted)
			}
		}
	})
	for _, granted := range waits {
		if err == nil {
			err = t.awaitGrant(ctx, e, granted)
		}
	}
	if err != nil {
		t.unlockAll(spans)
	}
	return err
}

func (t *replica) unlockAll(spans []*replication.Span) {
	for _, s := range spans {
		t.unlock(s)
	}
}

func (t *replica) unlock(s *replication.Span) {
	t.step(nil, func(g *replication.Group) { g.Unline(s) })
}

// span is a part of a chunk, widened to whole blocks.
func span(layer ashlar.LayerID, chunk, off, n uint32, shared bool) *replication.Span {
	const b = ashlar.BlockSize
	end := uint64(off) + uint64(n)
	return &replication.Span{
		Layer: layer, Chunk: chunk, Off: off / b * b, End: uint32((end + b - 1) / b * b), Shared: shared,
	}
}

// addr returns where a member of the current configuration is served.
func (t *replica) addr(d ashlar.DiskID) string { return t.memberOn(d).Addr }

// memberOn is the member on a disk as the masters told of it, an empty one if there is none.
func (t *replica) memberOn(d ashlar.DiskID) ashlar.Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	cfg := t.sm.Config()
	if at := cfg.Index(d); at >= 0 {
		return cfg.Members[at]
	}
	return ashlar.Member{}
}

// peers returns the other in-sync members of the current epoch.
func (t *replica) peers(e ashlar.Epoch) []ashlar.DiskID { return t.others(e, ashlar.InSync) }

// others returns the other members of the current epoch in a state.
func (t *replica) others(e ashlar.Epoch, state ashlar.MemberState) []ashlar.DiskID {
	t.mu.Lock()
	defer t.mu.Unlock()
	cfg := t.sm.Config()
	var out []ashlar.DiskID
	if cfg.Epoch != e {
		return nil
	}
	for _, m := range cfg.Members {
		if m.State == state && m.Disk != t.d.number() {
			out = append(out, m.Disk)
		}
	}
	return out
}

// failed tells the state machine that a member failed.
func (t *replica) failed(d ashlar.DiskID, e ashlar.Epoch, err error) {
	if errors.Is(err, ashlar.Unreachable) || errors.Is(err, ashlar.Timeout) {
		t.l.silences.note(replicaKey{d, t.group}, t.memberOn(d).Incarnation, t.l.s.clk.Now())
	}
	t.step(nil, func(g *replication.Group) { g.Failed(d, e, err) })
}

// report tells the masters of a failed member, and again should they have
// decided nothing by then. A server that stops has given up its requests itself: it
// accuses nobody, or it would be the last that its groups have.
func (t *replica) report(a *replication.Action) {
	l := t.l
	if l.s.ctx.Err() != nil {
		return
	}
	l.s.log.Warn("a replica of a placement group failed; reporting it to the masters", "group", t.group, "epoch", a.Epoch, "disk", a.Disk, "err", a.Err)
	ctx := t.job(a.Disk, a.Epoch)
	reason := a.Err.Error()
	if len(reason) > 1024 {
		reason = reason[:1024]
	}
	err := l.s.cfg.Leader.Call(ctx, &wire.ReportMember{
		Session: l.session, Group: t.group, Epoch: a.Epoch, Disk: a.Disk, Reason: reason,
	}, nil)
	if err != nil && l.lost(err) {
		return
	}
	l.s.sleep(ctx, 3*retryMax)
	if t.ends() { // a disk that hangs may hold it up: it is not told of without a pause meanwhile
		return
	}
	t.step(nil, func(g *replication.Group) { g.Reportable(a.Disk, a.Epoch) })
}

// fence finishes what a lost session has in line and waits for what is in
// flight; false if the incarnation is over. Nothing is acknowledged any more where the disk was
// given up, and what still lands does so before the group's next epoch: no later write can
// be overtaken.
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

// surely makes a change on a member whose lateness would do harm: while it is
// not known whether it was carried out, or may still be, it does not return
// before the epoch is over. The member was reported then.
func (t *replica) surely(d ashlar.DiskID, e ashlar.Epoch, req wire.Message) error {
	ctx := t.job(d, e)
	err := t.call(ctx, d, e, req, nil)
	switch ashlar.KindOf(err) {
	case ashlar.Unreachable, ashlar.Timeout, ashlar.Canceled:
		if !errors.Is(err, rpc.ErrNotSent) {
			t.failed(d, e, err)
			<-ctx.Done()
		}
	}
	return err
}

// damage returns the damaged ranges that an error tells of.
func damage(err error) []chunkstore.Region {
	var d *chunkstore.Damage
	if errors.As(err, &d) {
		return d.Regions
	}
	return nil
}
