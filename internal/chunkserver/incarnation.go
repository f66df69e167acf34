package chunkserver

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardset"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// replicaKey names a member of a group on a disk of this chunkserver.
type replicaKey struct {
	disk  ashlar.DiskID
	group ashlar.PGID
}

// incarnation is the state of a chunkserver from a registration to the end of
// its session.
type incarnation struct {
	s       *Server
	inc     ashlar.Incarnation
	session ashlar.SessionID
	node    ashlar.NodeID
	history ashlar.History
	every   time.Duration // between renewals
	long    time.Duration // the lease
	lease   lease
	ctx     context.Context
	cancel  context.CancelCauseFunc
	tasks   sync.WaitGroup
	queue   *resyncQueue
	shards  *shardset.Node
	tiers   tierWorkers
	passes  atomic.Uint64 // attempts at resyncs
	present []*disk       // those that were open at its beginning, and not refused
	refused []*disk       // those that the masters refused then

	mu       sync.RWMutex
	ending   bool
	disks    map[ashlar.DiskID]*disk
	replicas map[replicaKey]*replica
	byGroup  map[ashlar.PGID][]*replica
	gone     map[ashlar.PGID]bool // that had replicas here, and have none
	revision uint64
	news     chan struct{} // closed and replaced at every watch answer
	deleting map[replicaKey]*replaced

	// fences are the sessions that are lost; read by gates under a replica's mutex.
	fences atomic.Pointer[map[ashlar.SessionID]bool]

	rules atomic.Pointer[map[uint32]wire.PoolRule] // of the pools that have any

	reserveTerm   uint64      // the leader's term that knows the disks' reserves; renewLoop's
	spaceReported spaceReport // renewLoop's

	catalogsReported catalogReport // renewLoop's
	missingReported  bool          // renewLoop's: the leader may have a report of missing files

	promised     atomic.Bool // to report changes to the masters; see uptodate.go
	promisedTerm uint64      // the leader's term that knows it; renewLoop's

	estimates estimates // of resyncs of groups led here
	silences  silences  // of their members
	sizes     sizes
	health    healthReporter
}

// errLost ends an incarnation.
var errLost = errors.New("the chunkserver's session with the masters has expired")

// nextIncarnation returns an odd number, at most 2^28 above last unless last is 0. The masters recognize
// a delayed registration by this order (I-6). The step is random, so that a process that is restored
// from a memory snapshot does not repeat a number.
func nextIncarnation(last ashlar.Incarnation) ashlar.Incarnation {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails
	n := ashlar.Incarnation(binary.LittleEndian.Uint64(b[:]) | 1)
	if last == 0 {
		return n
	}
	return last + n%(1<<28) + 1
}

// register announces a new incarnation and returns its incarnation, which has every
// replica and the fence list before it serves anybody (I-7).
func (s *Server) register() (*incarnation, error) {
	s.lastAttempt = nextIncarnation(s.lastAttempt)
	l := &incarnation{
		s: s, inc: s.lastAttempt, lease: lease{clk: s.clk},
		disks: map[ashlar.DiskID]*disk{}, replicas: map[replicaKey]*replica{}, byGroup: map[ashlar.PGID][]*replica{}, gone: map[ashlar.PGID]bool{},
		news: make(chan struct{}), deleting: map[replicaKey]*replaced{},
	}
	if err := l.chooseDisks(); err != nil {
		return nil, err
	}
	l.fences.Store(&map[ashlar.SessionID]bool{})
	l.rules.Store(&map[uint32]wire.PoolRule{})
	var looks sync.WaitGroup
	for _, d := range l.present {
		d.catalogDrops.Store(d.store.CatalogDrops())
		looks.Go(d.lookNow)
	}
	looks.Wait()
	if err := l.introduce(); err != nil {
		return nil, err
	}
	req := &wire.Register{
		Name: s.cfg.Name, UUID: s.id.uuid, Addr: s.cfg.Addr, Rack: s.cfg.Rack, Incarnation: l.inc, Process: s.cfg.Process,
		Disks: infos(l.present),
	}
	if err := s.confirmMasters(s.ctx); err != nil {
		return nil, err
	}
	var rep wire.RegisterReply
	ctx, cancel := context.WithTimeout(s.ctx, 10*time.Second)
	defer cancel()
	sent := s.clk.Now()
	if err := s.cfg.Leader.Call(ctx, req, &rep); err != nil {
		return nil, err
	}
	if len(rep.Disks) != len(l.present) || len(rep.Lives) != len(l.present) {
		return nil, ashlar.E("register", ashlar.Other, s.cfg.Name, fmt.Errorf("the masters returned %d disk IDs for %d disks", len(rep.Disks), len(l.present)))
	}
	l.session, l.node, l.history = rep.Session, rep.Node, rep.History
	l.every = time.Duration(rep.RenewMs) * time.Millisecond
	l.long = time.Duration(rep.LeaseMs) * time.Millisecond
	if l.every <= 0 || l.long <= l.every {
		return nil, ashlar.E("register", ashlar.Other, s.cfg.Name, fmt.Errorf("the masters returned invalid timing: a lease of %v with a renewal interval of %v (a"+
			" bug or version mismatch in the sender)", l.long, l.every))
	}
	s.observeTerm(rep.Term)
	s.firstSession.CompareAndSwap(0, uint64(rep.Session))
	for i, d := range l.present {
		d.id.Store(uint32(rep.Disks[i]))
		if last := rep.Lives[i]; last != req.Disks[i].Life {
			s.log.Warn("a disk contains older data than before, as if restored from a snapshot or backup; it will be fully resynchronized", "disk", d.path)
			if err := d.store.Disown(last); err != nil && d.failed() == nil {
				return nil, err
			}
		}
		if err := d.store.SetHistory(rep.History); err != nil && d.failed() == nil {
			return nil, err
		}
		l.disks[rep.Disks[i]] = d
	}
	s.recordFirstPositions(l.every)
	l.ctx, l.cancel = context.WithCancelCause(s.ctx)
	l.queue = newResyncQueue(l)
	l.shards = newShardNode(l)
	l.tiers = newTierWorkers(l)
	l.renewed(sent, rep.LeaseMs, rep.Time)
	rep.Watch.Fences = rep.Fences
	l.learn(&rep.Watch, sent)
	s.incarnation.Store(l)
	return l, nil
}

func (l *incarnation) renewed(sent clock.Time, leaseMs uint32, mastersTime int64) {
	l.lease.renew(sent, time.Duration(leaseMs)*time.Millisecond, mastersTime)
	if h := l.s.localReads.get(); h != nil {
		h.Renew(clock.Time(l.lease.until.Load()))
	}
}

// enter counts a request in; it is refused once the incarnation is ending.
func (l *incarnation) enter() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.ending {
		return false
	}
	l.tasks.Add(1)
	return true
}

func (l *incarnation) leave() { l.tasks.Done() }

// within returns a context that ends with ctx, and with the incarnation.
func (l *incarnation) within(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(l.ctx, cancel)
	return ctx, func() { stop(); cancel() }
}

// spawn runs f as part of the incarnation.
func (l *incarnation) spawn(f func()) bool {
	if !l.enter() {
		return false
	}
	go func() {
		defer l.leave()
		f()
	}()
	return true
}

// serve keeps the lease and the watch until the session is lost.
func (l *incarnation) serve() error {
	var loops sync.WaitGroup
	loops.Go(l.renewLoop)
	loops.Go(l.watchLoop)
	loops.Go(l.positionLoop)
	loops.Go(l.latencyLoop)
	loops.Go(l.queue.run)
	loops.Go(l.commitLoop)
	loops.Go(l.joinLoop)
	if l.s.cfg.Locate != nil {
		go l.reportDevices()
	}
	loops.Go(l.refusedLoop)
	loops.Go(l.enableDigests)
	l.spawn(func() { l.health.run(l) })
	l.spawn(func() { l.shards.Run(l.ctx) })
	for _, d := range l.present {
		l.spawn(func() { l.lookLoop(d) })
		l.spawn(func() { scrubNode(l).RunAutomatic(l.ctx, d.number(), d.failed) })
		l.spawn(func() { l.auditLoop(d) })
		l.spawn(func() { l.tiers[d].Run(l.ctx) })
	}
	loops.Wait()
	return context.Cause(l.ctx)
}

// end finishes what was admitted: nothing of this incarnation is written any more
// when it returns, but to disks that stall, and those are used by no other.
func (l *incarnation) end() {
	l.cancel(errLost)
	l.mu.Lock()
	l.ending = true
	replicas := make([]*replica, 0, len(l.replicas))
	for _, t := range l.replicas {
		replicas = append(replicas, t)
	}
	l.mu.Unlock()
	for _, t := range replicas {
		t.close(ashlar.NoLease)
	}
	l.finish()
	for _, t := range replicas {
		if !t.d.watch.gaveUp() {
			t.wait()
		}
	}
}

// finish waits for the tasks. Those that a disk that stalls holds up are left behind:
// whatever may still write to another is counted by the replicas there, and by deleting.
func (l *incarnation) finish() {
	done := make(chan struct{})
	go func() {
		l.tasks.Wait()
		close(done)
	}()
	tick := l.s.clk.NewTicker(stallPeriod)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		case <-tick.C():
		}
		if l.heldUp() {
			l.s.log.Warn("continuing without waiting for operations that are blocked on an unresponsive disk")
			return
		}
	}
}

// heldUp reports whether a disk stalls, and no group is being deleted on another.
func (l *incarnation) heldUp() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for k := range l.deleting {
		if !l.disks[k.disk].watch.gaveUp() {
			return false
		}
	}
	return slices.ContainsFunc(l.present, func(d *disk) bool { return d.watch.gaveUp() })
}

// lost reports whether an error of the masters ends the incarnation, and ends it.
func (l *incarnation) lost(err error) bool {
	if errors.Is(err, ashlar.NoSession) || errors.Is(err, ashlar.Fenced) {
		l.cancel(err)
		return true
	}
	return l.ctx.Err() != nil
}

func (l *incarnation) renewLoop() {
	tick := l.s.clk.NewTicker(l.every)
	defer tick.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-tick.C():
		}
		if l.renew() {
			return
		}
	}
}

// renew sends one heartbeat and reports whether the incarnation is over.
func (l *incarnation) renew() bool {
	ctx, cancel := context.WithTimeout(l.ctx, l.long)
	defer cancel()
	var rep wire.ServerRenewReply
	sent := l.s.clk.Now()
	req := &wire.ServerRenew{
		Session: l.session, Incarnation: l.inc, Disks: infos(l.present), Progress: l.estimates.list(), Sizes: l.sizes.next(l.groupSizes()), Synced: l.s.synced.Load(),
		EndMs: uint32(l.estimates.end(sent).Milliseconds()), Wall: l.s.clk.Wall(), Silent: l.silences.list(sent),
	}
	if u := l.s.dataDirUsage.Load(); u != nil {
		req.Total, req.Free = u.Total, u.Free
	}
	if err := l.s.cfg.Leader.Call(ctx, req, &rep); err != nil {
		if l.lost(err) {
			return true
		}
		l.s.log.Warn("cannot renew the chunkserver's lease with the masters", "err", err)
		return false
	}
	l.s.observeTerm(rep.Term)
	l.renewed(sent, rep.LeaseMs, rep.Time)
	l.noteReported(req.Disks)
	l.reportSpace(ctx, rep.Term) // first: space reservations depend on the free inodes
	l.reportReserve(ctx, rep.Term)
	l.renewPromise(ctx, rep.Term)
	l.reportCatalogs(ctx, rep.Term)
	reportMissingFiles(ctx, l)
	return false
}

func (l *incarnation) watchLoop() {
	pause := newBackoff()
	for l.ctx.Err() == nil {
		var rep wire.WatchReply
		sent := l.s.clk.Now()
		ctx, cancel := context.WithTimeout(l.ctx, 2*l.long)
		err := l.s.cfg.Leader.Call(ctx, &wire.Watch{Session: l.session, Revision: l.revision}, &rep)
		cancel()
		if err == nil {
			pause.Reset()
			l.learn(&rep, sent)
			continue
		}
		if l.lost(err) {
			return
		}
		pause.Wait(l.ctx, l.s.clk)
	}
}

// learn takes the groups and fences as of a revision. Only watchLoop calls it
// once the incarnation serves.
func (l *incarnation) learn(w *wire.WatchReply, sent clock.Time) {
	if w.Revision < l.revision {
		return
	}
	l.revision = w.Revision
	grown := false
	fences := make(map[ashlar.SessionID]bool, len(w.Fences))
	var last uint64
	for _, f := range w.Fences {
		fences[f.Session] = true
		last = max(last, f.Revision)
		grown = grown || !l.fenced(f.Session)
	}
	l.fences.Store(&fences)
	if h := l.s.localReads.get(); h != nil && grown {
		h.Fence()
	}
	rules := make(map[uint32]wire.PoolRule, len(w.Rules))
	for _, r := range w.Rules {
		rules[r.Pool] = r
	}
	l.rules.Store(&rules)
	l.s.budget.set(rules)
	l.queue.kick() // for what was paused

	listed := map[replicaKey]bool{}
	for i := range w.Groups {
		for _, m := range w.Groups[i].Members {
			if d := l.disks[m.Disk]; d != nil {
				k := replicaKey{m.Disk, w.Groups[i].ID}
				listed[k] = true
				if t := l.replica(k, true); t != nil {
					t.listed.Store(true)
					t.configure(w.Groups[i])
				}
			}
		}
	}
	l.dropUnlisted(listed, sent)
	l.mu.Lock()
	close(l.news)
	l.news = make(chan struct{})
	l.mu.Unlock()
	if grown && last > 0 {
		l.spawn(func() { l.fence(last) })
	}
}

// find returns the replica of a member, nil if there is none.
func (l *incarnation) find(d ashlar.DiskID, g ashlar.PGID) *replica {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.replicas[replicaKey{d, g}]
}

// replica returns the replica of a member, made if asked for; nil if its disk is
// not served.
func (l *incarnation) replica(k replicaKey, make bool) *replica {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t := l.replicas[k]; t != nil || !make {
		return t
	}
	d := l.disks[k.disk]
	if r := l.deleting[k]; r != nil {
		r.cancel() // the next attempt finds it ended
		return nil
	}
	if d == nil || d.failed() != nil || l.ending {
		return nil
	}
	t := newReplica(l, d, k)
	l.replicas[k] = t
	l.byGroup[k.group] = append(l.byGroup[k.group], t)
	delete(l.gone, k.group)
	return t
}

// remove takes a replica out.
func (l *incarnation) remove(k replicaKey) *replica {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.replicas[k]
	if t == nil {
		return nil
	}
	delete(l.replicas, k)
	list := l.byGroup[k.group]
	for i := range list {
		if list[i] == t {
			l.byGroup[k.group] = append(list[:i:i], list[i+1:]...)
			break
		}
	}
	if len(l.byGroup[k.group]) == 0 {
		delete(l.byGroup, k.group)
		l.gone[k.group] = true
	}
	return t
}

// dropUnlisted gives up replicas that the masters do not list, and deletes data
// that has no owner.
func (l *incarnation) dropUnlisted(listed map[replicaKey]bool, sent clock.Time) {
	for id, d := range l.disks {
		if d.failed() != nil {
			continue
		}
		for _, r := range d.store.Groups() {
			k := replicaKey{id, r.Config.ID}
			l.mu.Lock()
			t := l.replicas[k]
			// One that a primary's Adopt made, or put into a newer epoch, after
			// this answer was asked for is not known to be unlisted.
			young := t != nil && !t.unlistedSince(sent)
			busy := l.deleting[k] != nil
			if listed[k] || young || busy {
				l.mu.Unlock()
				continue
			}
			old := &replaced{l: l, d: d, group: k.group, copiedRecently: t != nil && copiedRecently(t)}
			old.ctx, old.cancel = context.WithCancel(l.ctx)
			l.deleting[k] = old
			l.mu.Unlock()
			l.remove(k)
			started := l.spawn(func() {
				if t != nil {
					t.close(ashlar.WrongEpoch)
					t.wait()
				}
				defer old.cancel()
				if err := old.retire(); err != nil {
					l.s.log.Warn("cannot delete the data of a placement group that is no longer assigned to this disk", "group", k.group, "err", err)
				}
				l.mu.Lock()
				delete(l.deleting, k)
				l.mu.Unlock()
			})
			if !started {
				return
			}
		}
	}
}

// all returns every replica.
func (l *incarnation) all() []*replica {
	l.mu.RLock()
	defer l.mu.RUnlock()
	out := make([]*replica, 0, len(l.replicas))
	for _, t := range l.replicas {
		out = append(out, t)
	}
	return out
}

// fenced reports whether a session is lost.
func (l *incarnation) fenced(id ashlar.SessionID) bool {
	return (*l.fences.Load())[id]
}

// fence acknowledges the fences up to a revision once nothing of their
// sessions is in flight in any group led here (I-7).
func (l *incarnation) fence(revision uint64) {
	var ids []ashlar.SessionID
	for id := range *l.fences.Load() {
		ids = append(ids, id)
	}
	for _, t := range l.all() {
		for _, id := range ids {
			if !t.fence(id) {
				return // the incarnation is over
			}
		}
	}
	for l.ctx.Err() == nil {
		err := l.s.cfg.Leader.Call(l.ctx, &wire.Fenced{Session: l.session, Revision: revision}, nil)
		if err == nil || l.lost(err) {
			return
		}
		l.s.sleep(l.ctx, retryMax)
	}
}

// commitLoop tells members lazily what is committed when no write does, and has epochs renewed.
func (l *incarnation) commitLoop() {
	tick := l.s.clk.NewTicker(commitIdle)
	defer tick.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-tick.C():
		}
		for _, t := range l.all() {
			t.notices.poll()
			t.renewal.poll()
			t.repairs.poll()
			t.peerSync.poll(t)
		}
	}
}
