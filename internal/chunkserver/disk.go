package chunkserver

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// disk is one disk of the chunkserver, open or detached. One that did not open
// is none of an incarnation's; it is tried again, and opened between two incarnations. One that
// stalled is replaced by another when it answers.
type disk struct {
	s      *Server
	conf   DiskConfig
	path   string
	labels []string
	store  *chunkstore.Disk // nil if it did not open
	watch  *watch           // of store
	broken error            // why it did not; guarded by Server.openMu
	opened *watch           // since, for the next incarnation; likewise
	added  bool             // an administrator is adding it, so its directory may have held another disk

	detached        atomic.Bool // it has left Server.disks
	failureReported atomic.Bool // the masters know that it has failed

	serving    atomic.Int64  // client reads and writes in progress
	pace       pace          // of the copies that are read from this disk
	id         atomic.Uint32 // its number, 0 before the first registration
	stalls     int           // in a row, before it was opened
	slots      slots
	size       atomic.Pointer[figures]
	promises   sparePromises
	localReads localReadSlots
	// diverged says that a group here has begun to change without one of its members. That member
	// could not correct a snapshot of this disk, so the registration number is raised at once.
	diverged atomic.Bool
	// restoring is a semaphore for the missing files that are being copied from other replicas.
	restoring chan struct{}
	// retiring is a semaphore for the scrubs that precede the deletion of replicas.
	retiring chan struct{}
	// catalogDrops is the store's CatalogDrops at the last registration.
	catalogDrops atomic.Int32
	// rebuilding says that the current rebuild of the catalog has its event.
	rebuilding atomic.Bool

	// differed counts blocks that a scrub of the groups led here found to differ
	// between members although each was good by itself, and made equal.
	differed atomic.Uint64
}

// figures are how full a disk is, and its registration. They are looked at apart from
// telling them, since that waits for the disk.
type figures struct {
	chunkstore.Usage
	chunks       uint64
	registration wire.Life
}

// look brings the figures up to date.
func (d *disk) look(store *chunkstore.Disk) {
	f := &figures{chunks: store.Chunks(), registration: store.Life()}
	f.Usage = store.Usage()
	d.size.Store(f)
	if m := d.s.cfg.Meter.Disk(d.path); m != nil {
		m.Total.Store(f.Total)
		m.Free.Store(f.Free)
	}
}

// lookNow does so before a registration, and numbers that: it must not wait for a disk
// that stalls.
func (d *disk) lookNow() {
	if d.failed() != nil {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = d.store.BeginLife() // an error has lost the disk, or there is no room and the last number does
		d.look(d.store)
	}()
	select {
	case <-done:
	case <-d.watch.stalled:
	}
}

// lookLoop does so for as long as the incarnation lasts. It also raises the disk's registration
// number, which the masters learn with the figures. So they recognize a snapshot of the disk
// that was taken during this incarnation. Other replicas correct a newer one (resync_digests.go).
func (l *incarnation) lookLoop(d *disk) {
	_ = d.store.LifeKnown() // likewise
	tick := l.s.clk.NewTicker(l.every)
	defer tick.Stop()
	raised := l.s.clk.Now()
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-tick.C():
		}
		now := l.s.clk.Now()
		if d.diverged.Swap(false) || now.Sub(raised) >= l.s.cfg.aging && d.store.TakeWritten() {
			if raised = now; d.store.BeginLife() == nil {
				_ = d.store.LifeKnown()
			}
		}
		if d.failed() != nil {
			return
		}
		if d.catalogDropped() {
			l.cancel(errCatalogDropped)
		}
		measureSpace(l, d)
	}
}

// openDisk opens a disk, formatting an empty directory. A disk that is not
// ours, or open already, is an error; one that fails, or stalls, is detached and tried
// again.
func (s *Server) openDisk(c DiskConfig) (*disk, error) {
	d := &disk{s: s, conf: c, path: c.Path, labels: c.Labels}
	w := d.watched()
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		err = d.open(w, true)
	}()
	select {
	case <-done:
	case <-w.stalled:
		if w.isOpen() { // since just before
			break
		}
		s.keepers.Go(func() {
			<-done
			d.reopen(true)
		})
		d.broken = w.cause
		return d, nil
	}
	<-done
	switch ashlar.KindOf(err) {
	case ashlar.WrongCluster, ashlar.Version, ashlar.Busy, ashlar.Invalid:
		return nil, err
	}
	if err != nil {
		s.log.Error("cannot open a disk; the node continues without it and will retry", "disk", c.Path, "err", err)
		d.broken = err
		s.keepers.Go(func() { d.reopen(false) })
		return d, nil
	}
	d.take(w)
	return d, nil
}

func (d *disk) take(w *watch) {
	d.store, d.watch, d.broken, d.opened = w.store, w, nil, nil
	d.slots.t, d.restoring, d.retiring = w.store.Inflight(), make(chan struct{}, restoringMax), make(chan struct{}, 1)
}

// errEmpty is why an empty directory is not opened later: what was there when
// the process began is not mounted any more.
var errEmpty = errors.New("the directory is empty; mount the disk, or run `ashlar disk add` to format the directory as a new disk")

// open opens the disk under a watch, which ends if that fails; fresh allows to format
// an empty directory in which none of this node was open before.
func (d *disk) open(w *watch, fresh bool) error {
	store, err := d.openStore(w.fs, fresh)
	if err == nil {
		// The first step comes before the disk serves, so that a large loss is known from the start.
		_, _ = d.audit(store) // an error has lost the disk
		d.look(store)
		w.position = d.s.loadPosition(w.fs, store)
		w.archive = newLogArchive(w.fs, store, d.s.cfg.Cluster)
		if err = w.holds(store); err != nil {
			err = errors.Join(err, store.Abandon())
		} else {
			d.s.keepPosition(w)
		}
	}
	if err != nil {
		w.end()
	}
	return err
}

func (d *disk) openStore(fsys vfs.FS, fresh bool) (*chunkstore.Disk, error) {
	c, cfg := &d.conf, &d.s.cfg
	ok, err := chunkstore.Formatted(fsys, c.Path)
	if err == nil {
		c, err = d.s.usableConfig(*c)
	}
	switch {
	case err != nil || ok:
	case !d.added && d.s.diskList.missing(c.Path) != nil:
		err = d.s.diskList.missing(c.Path)
	case fresh:
		err = chunkstore.Format(fsys, c.Path, cfg.Cluster)
	default:
		err = errEmpty
	}
	if err != nil {
		return nil, err
	}
	store, err := chunkstore.Open(chunkstore.Config{
		FS: fsys, Dir: c.Path, Cluster: cfg.Cluster, BootID: cfg.BootID, Reserve: cfg.reserveOf(c.Path),
		Descriptors: cfg.Descriptors, Stripes: stripeReader{d.s},
		Clock: d.s.clk, Logger: d.s.log, Labels: c.Labels, OnFail: d.onFail, Engine: d.s.catalogs, CatalogDir: c.Catalog, Checkpoint: cfg.Checkpoint,
	})
	if errors.Is(err, ashlar.Corrupt) {
		return nil, fmt.Errorf("%w; other disks take over this disk's replicas. To reuse the drive, make sure that `ashlar lost list` and `ashlar lost blocks` list no files,"+
			" empty %s and run `ashlar disk replace` for the disk", err, c.Path)
	}
	if err != nil {
		return nil, err
	}
	if err := d.s.diskList.recordOpen(c.Path, store); err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return store, nil
}

// reserveOf returns the reserve of the disk in dir, or 0 for the default. A disk that is not configured
// inherits the smallest reserve of the configured disks, including the removed ones, if each of them has one.
func (c *Config) reserveOf(dir string) uint64 {
	var smallest uint64
	for i, d := range c.Disks {
		if d.Path == dir {
			return cmp.Or(d.Reserve, c.Reserve)
		}
		if i == 0 || d.Reserve < smallest {
			smallest = d.Reserve
		}
	}
	return cmp.Or(smallest, c.Reserve)
}

func (d *disk) close() error {
	d.s.openMu.Lock()
	w := cmp.Or(d.watch, d.opened)
	d.s.openMu.Unlock()
	if w == nil {
		return nil
	}
	return w.close(w.store.Close)
}

// errReopened ends an incarnation: the next has a disk more.
var errReopened = errors.New("the chunkserver is registering again to add a disk that has become available")

// present returns the disks that are open, which are those of an incarnation. One that
// opened since the last is among them. Only run calls it.
func (s *Server) present() (out []*disk) {
	s.openMu.Lock()
	defer s.openMu.Unlock()
	for _, d := range s.disks {
		if d.opened != nil {
			d.take(d.opened)
		}
		if d.store != nil {
			out = append(out, d)
		}
	}
	return out
}

// reopen tries a disk that is left out until it opens, at once or after a while, or the
// server stops.
func (d *disk) reopen(now bool) {
	s := d.s
	tick := s.clk.NewTicker(reopenEvery)
	defer tick.Stop()
	for ; s.ctx.Err() == nil && !d.detached.Load(); now = true {
		s.openMu.Lock()
		claimed := s.claimed == d.path
		s.openMu.Unlock()
		if now && !claimed && !d.detached.Load() {
			w := d.watched()
			err := d.open(w, false)
			if err == nil {
				s.log.Info("a previously unavailable disk was opened", "disk", d.path)
				d.rejoin(w)
				return
			}
			s.openMu.Lock()
			if err.Error() != d.broken.Error() {
				s.log.Error("still cannot open a disk; retrying", "disk", d.path, "err", err)
			}
			d.broken = err
			s.openMu.Unlock()
		}
		select {
		case <-s.ctx.Done():
		case <-tick.C():
		}
	}
}

// rejoin has the next incarnation begin, with a disk that has opened.
func (d *disk) rejoin(w *watch) {
	s := d.s
	s.openMu.Lock()
	stopped := s.ctx.Err() != nil || d.detached.Load()
	if !stopped {
		d.opened = w
	}
	s.openMu.Unlock()
	if stopped { // nobody else would close it
		if err := w.close(w.store.Close); err != nil {
			s.log.Warn("cannot close a disk cleanly", "disk", d.path, "err", err)
		}
		return
	}
	select {
	case s.joins <- struct{}{}:
	default:
	}
}

// joinLoop ends the incarnation when a disk has opened that is none of it.
func (l *incarnation) joinLoop() {
	for {
		l.s.openMu.Lock()
		joins := slices.ContainsFunc(l.s.disks, func(d *disk) bool { return d.opened != nil })
		l.s.openMu.Unlock()
		if joins {
			l.cancel(errReopened)
			return
		}
		select {
		case <-l.ctx.Done():
			return
		case <-l.s.joins:
		}
	}
}

// number is the disk's number in the cluster.
func (d *disk) number() ashlar.DiskID { return ashlar.DiskID(d.id.Load()) }

// failed tells why the disk does not serve.
func (d *disk) failed() error {
	if d.store == nil {
		return d.broken
	}
	return d.store.Failed()
}

// onFail gives up the replicas on a disk that was lost and tells the masters;
// the process lives on. That they may have others lead its groups holds from here on:
// whoever answers asks first whether the disk was lost (I-6).
func (d *disk) onFail(cause error) {
	l, err := d.s.current()
	if err != nil {
		return // the next registration tells
	}
	defer l.leave()
	if slices.Contains(l.refused, d) {
		return // it has no replicas
	}
	for _, t := range l.all() {
		if t.d == d {
			l.remove(replicaKey{d.number(), t.group})
			t.close(ashlar.NotReady)
		}
	}
	l.queue.kick() // those that its groups' resyncs kept waiting
	for l.ctx.Err() == nil {
		err := d.s.cfg.Leader.Call(l.ctx, &wire.ReportDisk{Session: l.session, Disk: d.number(), Reason: why(cause)}, nil)
		if err == nil || l.lost(err) {
			return
		}
		d.s.sleep(l.ctx, retryMax)
	}
}

func infos(disks []*disk) []wire.DiskInfo {
	out := make([]wire.DiskInfo, len(disks))
	for i, d := range disks {
		out[i] = d.info()
	}
	return out
}

func (d *disk) info() wire.DiskInfo {
	i := wire.DiskInfo{Path: d.path, Labels: d.labels}
	if err := d.failed(); err != nil {
		d.localReads.close() // the masters will choose other primaries
		i.Error = why(err)
	}
	if d.store != nil {
		i.UUID, i.Owner = d.store.UUID(), d.store.Owner()
		f := d.size.Load()
		i.Total, i.Free, i.Chunks, i.Life = f.Total, f.Free, f.chunks, f.registration
		n := d.differed.Load()
		i.Damaged, i.Repaired = d.store.Damaged()+n, d.store.Healed()+n
		i.Inherited = d.store.Inherited()
	}
	return i
}

// slots gives replication the disk's table of writes in flight. The table
// forgets the oldest results when it is full, so a slot here carries a serial
// number: what is said of one that was taken over by another write is void.
//
//	Slot: serial 19 bits, place 13 bits
type slots struct {
	t *chunkstore.Inflight

	mu     sync.Mutex
	serial [wire.InflightMax]uint32
}

const placeBits = 13

var _ = [1]struct{}{}[1<<placeBits-wire.InflightMax]

// groupSlots is the table as one group sees it.
type groupSlots struct {
	s     *slots
	group ashlar.PGID
}

var _ replication.Slots = groupSlots{}

func (s *slots) of(g ashlar.PGID) groupSlots { return groupSlots{s, g} }

// take makes a place a new slot. s.mu must be held.
func (s *slots) take(place int) replication.Slot {
	s.serial[place]++
	return replication.Slot(s.serial[place]<<placeBits | uint32(place))
}

// with calls f for the place of a slot that is still its own.
func (s *slots) with(slot replication.Slot, f func(place int)) {
	place := int(slot & (1<<placeBits - 1))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.serial[place]<<placeBits == uint32(slot)&^(1<<placeBits-1) {
		f(place)
	}
}

func (g groupSlots) Begin(e ashlar.Epoch, num uint64, rec *wire.Inflight) (replication.Slot, error) {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	place, err := g.s.t.Begin(g.group, e, num, rec)
	if err != nil {
		return replication.NoSlot, err
	}
	return g.s.take(place), nil
}

func (g groupSlots) Expect(slot replication.Slot, sum uint32) {
	g.s.with(slot, func(place int) { g.s.t.Expect(place, sum) })
}

func (g groupSlots) Applied(slot replication.Slot) { g.s.with(slot, g.s.t.Applied) }

func (g groupSlots) Done(slot replication.Slot) { g.s.with(slot, g.s.t.Done) }

func (g groupSlots) Free(slot replication.Slot) { g.s.with(slot, g.s.t.Free) }

// restore returns what is noted of a group.
func (s *slots) restore(g ashlar.PGID) []replication.Restored {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []replication.Restored
	for _, e := range s.t.List(g) {
		out = append(out, replication.Restored{Inflight: e.Inflight, Slot: s.take(e.Slot)})
	}
	return out
}

// forgotten returns the horizons of the table: those of sessions, and the
// lowest session of which everything is known.
func (s *slots) forgotten() (horizons []wire.Horizon, known ashlar.SessionID) {
	for _, z := range s.t.Horizons() {
		if z.Session == 0 {
			known = ashlar.SessionID(z.Seq) + 1
		} else {
			horizons = append(horizons, z)
		}
	}
	return horizons, known
}
