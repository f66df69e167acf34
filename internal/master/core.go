package master

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/feature/volume"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/lease"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// leaderCore is the state of the leader during one term. It implements leader.Leader.
type leaderCore struct {
	m    *Master
	term uint64
	over overlay

	record termRecord

	info     *leader.Term
	wakeups  leader.Wakeups
	features *features
	table    table
	tasks    leader.Runner
	baseEnv  meta.Env // the fields of an environment that never change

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
	orphans   orphanBound
	ended     map[ashlar.SessionID]bool // sessions whose locks are still to be released; sessMu
	locks     waits                     // the evaluator's
	leases    *lease.Table
	leasing   leasing.Tables // the two of them

	preconditions leasing.Preconditions

	totals       totals
	views        viewCache
	promotions   promotions
	layerChanges layerChanges
	racks        sync.Map // by member ID, of the masters that are not chunkservers
	refused      sync.Map // refusedNode by node name

	outgrown chan ashlar.Inode // files whose layouts need a limit
	grown    leader.Signal     // outgrown has a new file

	failureProven <-chan struct{} // wakes detectFailures
	nodesChanged  <-chan struct{} // wakes completeFences

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// newLeaderCore constructs the core and the features of a term. The caller must load and start it, or cancel it.
func newLeaderCore(m *Master, term uint64) *leaderCore {
	l := &leaderCore{
		m: m, term: term, done: m.store.Applied(),
		queue: make(chan *request, queueMax), wake: make(chan struct{}, 1), voids: make(chan struct{}, 1),
		sessions: map[ashlar.SessionID]*clientSession{}, servers: map[ashlar.NodeID]*server{}, figures: map[wire.UUID]figures{}, restarts: restarts{},
		fencesMax: wire.FencesMax, ended: map[ashlar.SessionID]bool{}, outgrown: make(chan ashlar.Inode, outgrownMax), leases: lease.New(term),
	}
	l.ctx, l.cancel = context.WithCancel(m.ctx)
	l.record = termRecord{Start: l.done, Nonce: rand.Uint64()}
	l.evaluator.l = l
	l.evaluator.tx.store, l.evaluator.tx.over = m.cfg.wrapReader(m.store), &l.over
	l.layerChanges.init()
	l.opens.init()
	l.locks.init()
	l.leasing = leasing.Tables{Leases: l.leases, Opens: &l.opens}
	l.preconditions = leasing.Preconditions{Tables: &l.leasing, Clock: m.clk, Timeout: m.cfg.Dead, Changes: leasing.Changes{Term: term}}
	l.leases.OnExclusiveEnd = l.preconditions.Changes.RecordWriter
	l.failureProven, l.nodesChanged = l.wakeups.Failure.Subscribe(), l.wakeups.Placement.Subscribe()
	l.queue <- newRequest(l.announce)

	l.info = &leader.Term{
		Context: l.ctx, Number: term, Leader: m.cfg.Name, Cluster: m.cfg.Cluster, History: 1, Began: m.clk.Now(),
		Tick: m.cfg.Tick, Dead: m.cfg.Dead, Clock: m.clk, ClusterTime: m.clusterTime, Log: m.log, Wakeups: &l.wakeups,
	}
	l.tasks = leader.Runner{Leader: l, Ready: func() bool { return m.initialised.Load() && m.node.Load().LeaseValid() }}
	f := newFeatures(l)
	l.features, l.table = f, newTable(f.all)
	l.baseEnv = meta.Env{
		Outgrown: l.queueOutgrown, Cluster: l.table.apply, Placer: f.space, Space: f.space, Spreader: f.space,
		Quotas: volume.QuotaLog{Term: l.info}, TrashRetention: int64(f.trash.Retention()),
		Summarize: f.buckets.RequestSummaries, StepsMax: m.cfg.BucketStepsMax,
	}
	return l
}

// loadFeatures reads the state that the core and the features keep in memory.
func (l *leaderCore) loadFeatures(tx meta.Tx) error {
	for _, f := range l.features.all {
		if f.Load != nil {
			if err := f.Load(tx); err != nil {
				return err
			}
		}
	}
	return nil
}

// load reads the core's state.
func (l *leaderCore) load(tx meta.Tx) error {
	cluster, err := meta.LoadCluster(tx)
	if err != nil {
		return err
	}
	if cluster != nil {
		l.info.History = cluster.History // it changes only while no master leads
	}
	last, err := meta.Time(tx)
	if err != nil {
		return err
	}
	l.resumeTime(last)
	l.checkStoreSize()
	return l.loadSessions(tx)
}

// start begins the term. Metadata of an earlier release is converted before any other work starts.
func (l *leaderCore) start() {
	l.wg.Go(l.evaluate)
	l.wg.Go(func() {
		if l.features.releases.Convert(l.ctx) == nil {
			l.startWork()
		}
	})
}

func (l *leaderCore) startWork() {
	l.wakeups.Failure.Notify() // a process may have exited while this master was a follower
	l.wg.Go(l.detectFailures)
	l.wg.Go(l.completeFences)
	for _, f := range l.features.all {
		for _, t := range f.Tasks {
			l.tasks.Start(t)
		}
	}
}

func (l *leaderCore) Term() *leader.Term { return l.info }

func (l *leaderCore) Call(ctx context.Context, addr string, request, reply wire.Message) error {
	return l.m.cfg.RPC.Call(ctx, addr, request, reply)
}

// stop ends everything of the term; who still waits is told that there is
// another leader.
func (l *leaderCore) stop() {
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

func (l *leaderCore) Go(f func()) bool {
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
func (l *leaderCore) applied(entries []consensusEntry, accepted []bool) {
	var done, lost []*proposal
	l.mu.Lock()
	for i, e := range entries {
		l.done = e.Index
		for len(l.inflight) > 0 && l.inflight[0].index <= e.Index {
			p := l.inflight[0]
			l.inflight[0] = nil
			l.inflight = l.inflight[1:]
			if p.index == e.Index && e.Term == l.term && accepted[i] {
				l.over.dropApplied(p.index, p.ops)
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
func (l *leaderCore) void() {
	l.voided.Store(true)
	l.signal()
	select {
	case l.voids <- struct{}{}:
	default:
	}
}

func (l *leaderCore) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}
