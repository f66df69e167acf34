package master

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/delegation"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/lease"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/upgrade"
	"github.com/ashlarfs/ashlar/internal/master/wanted"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lead is what a master keeps while it leads in one term. All of it is lost
// with the term.
type lead struct {
	m    *Master
	term uint64
	over overlay
	// history is the cluster's history number. It changes only while no master leads.
	history ashlar.History

	record   termRecord
	previous uint64 // term of the last log entry before this term

	began        clock.Time
	uptimeBefore int64 // see uptime

	unsummarized atomic.Uint64 // see requestSummaries

	timeMu sync.Mutex
	now    int64      // last operation time given out
	nowAt  clock.Time // and when

	evaluator   evaluator
	prefetching atomic.Bool // see prefetch

	queue  chan *request
	wake   chan struct{} // something was applied, or proposals were dropped
	voids  chan struct{} // proposals were dropped; only this wakes an idle evaluator
	voided atomic.Bool   // proposals lost their place

	mu       sync.Mutex
	inflight []*proposal // by index
	done     uint64      // applied up to here
	closed   bool

	sessMu   sync.Mutex
	sessions map[ashlar.SessionID]*clientSession
	servers  map[ashlar.NodeID]*server
	figures  map[wire.UUID]figures // of disks whose chunkservers are lost, as they last said
	restarts restarts
	past     []struct { // moments, oldest first; of longPast
		clock clock.Time
		op    int64
	}
	fencesMax int        // of the list
	steady    clock.Time // since when the lease has held without a gap
	ticked    clock.Time
	opens     openTable
	ended     map[ashlar.SessionID]bool // sessions whose locks are still to be released; sessMu
	locks     waits                     // the evaluator's
	leases    *lease.Table
	leasing   leasing.Tables // the two of them

	allowances allowances
	growth     growth
	trashBytes trashBytes
	totals     totals
	wanted     wanted.Table
	eventLog   eventLog

	delegations delegations
	snapshots   snapshots

	releases  upgrade.Tracker
	documents documents
	trusted   atomic.Pointer[trusted]

	views      viewCache
	planning   planning
	table      atomic.Pointer[placement.Table]
	capacities atomic.Pointer[map[uint32]placement.Capacity] // of a large cluster, as of the last chore

	promotions promotions

	slow  slowness
	racks sync.Map // by member ID, of the masters that are not chunkservers

	refused    sync.Map // refusedNode by node name
	listedKeys sync.Map // the IDs of the keys that listKey has seen

	scrubsScheduled groupSet // as scheduleScrubs has last seen it

	backups      backupQueue
	backupWanted chan struct{}

	outgrown chan ashlar.Inode // files whose layouts need a limit

	cuts    cuts
	dead    deletions
	kick    chan struct{} // background work may be due
	proof   chan struct{} // a process is proven dead
	reaping chan struct{} // files were closed: some may be orphans to reap
	untidy  atomic.Bool   // there may be volumes to empty, or names to count
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup
}

func newLead(m *Master, term, previous uint64) (*lead, error) {
	l := &lead{
		m: m, term: term, previous: previous, done: m.store.Applied(),
		queue: make(chan *request, queueMax), wake: make(chan struct{}, 1), kick: make(chan struct{}, 1),
		voids:    make(chan struct{}, 1),
		reaping:  make(chan struct{}, 1),
		proof:    make(chan struct{}, 1),
		sessions: map[ashlar.SessionID]*clientSession{}, servers: map[ashlar.NodeID]*server{}, figures: map[wire.UUID]figures{}, restarts: restarts{},
		fencesMax: wire.FencesMax, ended: map[ashlar.SessionID]bool{},
	}
	l.record = termRecord{Start: l.done, Nonce: rand.Uint64()}
	l.backupWanted = make(chan struct{}, 1)
	l.outgrown = make(chan ashlar.Inode, outgrownMax)
	l.evaluator.l, l.evaluator.recent = l, newRecentKeys(m.cfg.wrapReader(m.store))
	l.evaluator.tx.store, l.evaluator.tx.over = l.evaluator.recent, &l.over
	l.checkStoreSize()
	l.cuts.init()
	l.snapshots.init()
	l.opens.init()
	l.locks.init()
	l.leases = lease.New(term)
	l.delegations.Table = delegation.New(m.clk)
	l.leasing = leasing.Tables{Leases: l.leases, Opens: &l.opens}
	if err := m.view(l.load); err != nil {
		return nil, err
	}
	l.ctx, l.cancel = context.WithCancel(m.ctx)
	l.queue <- newRequest(l.announce)
	return l, nil
}

// load reads the state that a leader keeps in memory.
func (l *lead) load(tx meta.Tx) error {
	if err := upgrade.Check(tx, l.m.cfg.Name, wire.ThisBuild()); err != nil {
		return err
	}
	l.releases.Announce(l.m.cfg.Name, wire.ThisBuild())
	cluster, err := meta.LoadCluster(tx)
	if err != nil {
		return err
	}
	if l.history = 1; cluster != nil {
		l.history = cluster.History
	}
	last, err := meta.Time(tx)
	if err != nil {
		return err
	}
	l.resumeTime(last)
	l.began = l.m.clk.Now()
	if l.uptimeBefore, _, err = meta.Uptime(tx); err != nil {
		return err
	}
	if err := l.documents.init(tx); err != nil {
		return err
	}
	if err := l.loadTrust(tx); err != nil {
		return err
	}
	return l.loadSessions(tx)
}

func (l *lead) start() {
	l.eventLog.aged = l.began
	l.deathProven() // while it followed, perhaps
	l.wg.Go(l.evaluate)
	l.wg.Go(l.lookout)
	l.wg.Go(l.background)
	l.wg.Go(l.driveReaping)
	l.wg.Go(l.driveDeletes)
	l.wg.Go(l.driveMerges)
	l.wg.Go(l.driveLimits)
	l.wg.Go(l.driveSnapshots)
	l.wg.Go(l.probeSnapshotSupport)
	l.wg.Go(l.driveBackups)
	l.wg.Go(l.trackGrowth)
	l.wg.Go(l.driveTrash)
}

// stop ends everything of the term; who still waits is told that there is
// another leader.
func (l *lead) stop() {
	l.cancel()
	l.mu.Lock()
	waiting := l.inflight
	l.inflight, l.closed = nil, true
	l.mu.Unlock()
	for _, p := range waiting {
		p.fail(l.m.notLeader())
	}
	l.wg.Wait()
	for {
		select {
		case r := <-l.queue:
			r.answer(nil, l.m.notLeader())
		default:
			return
		}
	}
}

// spawn runs f as part of the term; not, and it says so, once that has ended.
func (l *lead) spawn(f func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.wg.Go(f)
	}
	return !l.closed
}

// proposal is a batch on its way through the log, and who waits for it.
type proposal struct {
	index   uint64
	ops     []kv.Op
	waiters []waiter
	began   meter.Instant
}

// waiter is a request whose answer is known and may not be given before its
// index is applied.
type waiter struct {
	r   *request
	a   answer
	has bool
}

func (p *proposal) fail(err error) {
	for _, w := range p.waiters {
		w.r.answer(nil, err)
	}
}

// applied is called by the apply goroutine when the store has entries.
func (l *lead) applied(entries []consensusEntry, accepted []bool) {
	var done, lost []*proposal
	l.mu.Lock()
	for i, e := range entries {
		l.done = e.Index
		for len(l.inflight) > 0 && l.inflight[0].index <= e.Index {
			p := l.inflight[0]
			l.inflight[0] = nil
			l.inflight = l.inflight[1:]
			if p.index == e.Index && e.Term == l.term && accepted[i] {
				l.over.settle(p.index, p.ops)
				done = append(done, p)
			} else {
				lost = append(lost, p)
			}
		}
	}
	l.mu.Unlock()
	for _, p := range done {
		l.countCommit(p)
		for _, w := range p.waiters {
			w.r.finish(w.a)
		}
	}
	if len(lost) > 0 {
		for _, p := range lost {
			p.fail(errDropped)
		}
		l.void()
	}
	l.signal()
}

// void makes the evaluator discard what it evaluated.
func (l *lead) void() {
	l.voided.Store(true)
	l.signal()
	select {
	case l.voids <- struct{}{}:
	default:
	}
}

func (l *lead) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// kickBackground makes background work look for something to do now.
func (l *lead) kickBackground() {
	select {
	case l.kick <- struct{}{}:
	default:
	}
}

// tidy has driveReaping look now for all that it does.
func (l *lead) tidy() {
	l.untidy.Store(true)
	l.kickReaping()
}

// kickReaping has driveReaping look for orphans now, and for nothing else: files
// are closed all the time.
func (l *lead) kickReaping() {
	select {
	case l.reaping <- struct{}{}:
	default:
	}
}
