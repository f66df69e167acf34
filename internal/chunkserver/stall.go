package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/watchfs"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
)

// When a disk that does not answer is given up.
const (
	// stallPeriod is what time is counted in (watchfs).
	stallPeriod = time.Second
	// stallAfter is how long an operation may be under way while the disk finishes
	// nothing at all. A good disk that meets a bad sector is silent for up to 7 s, the
	// usual limit of its own attempts; groups would wait no longer than memberSlow
	// anyway.
	stallAfter = 10 * time.Second
	// hangAfter is how long one may be under way on a disk that does finish others,
	// or of which that is not known. A sync of what a slow disk was given in half a
	// minute takes so long, and giving it up would only add to its work.
	hangAfter = 60 * time.Second
	// shortFor is how long after a shortage of descriptors or memory nothing is said of a disk:
	// until what waited is over.
	shortFor = 3 * stallPeriod
	// A disk that stalls again within stallCalm of its return is not tried again for
	// a while, stallAfter at first, twice as long each time, up to stallRest: every
	// return is a new incarnation of its node, for the other disks, too.
	stallCalm = 10 * time.Minute
	stallRest = 10 * time.Minute
)

// watch holds an open disk, and detects that it stalls. The disk is then isolated and reported as failed,
// and the masters remove its replicas from their groups. Pending operations may still complete, but no
// new one follows. Afterwards the disk is in the state that a killed process leaves, and is reopened.
//
// mu is a leaf.
type watch struct {
	d       *disk
	fs      *watchfs.FS
	since   clock.Time
	stalled chan struct{} // closed when the disk was given up
	over    context.Context
	end     context.CancelFunc
	left    atomic.Bool // somebody closes the store, or has
	// position is set before the store is used.
	position *positionFile
	archive  *backupfile.Log
	latency  diskLatency

	mu    sync.Mutex
	store *chunkstore.Disk // nil while it is being opened
	cause error            // why the disk was given up
}

// watched begins to watch the disk, which is about to be opened.
func (d *disk) watched() *watch {
	w := &watch{d: d, fs: watchfs.Wrap(d.s.cfg.FS), since: d.s.clk.Now(), stalled: make(chan struct{})}
	w.fs.Meter = cmp.Or(d.s.cfg.Meter.Disk(d.path), new(meter.Disk))
	w.over, w.end = context.WithCancel(context.Background())
	d.s.keepers.Go(w.run)
	return w
}

// holds takes the store that was opened; it fails if the disk stalled meanwhile.
func (w *watch) holds(store *chunkstore.Disk) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cause == nil {
		w.store = store
	}
	return w.cause
}

func (w *watch) isOpen() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.store != nil
}

// gaveUp reports whether the disk stalled.
func (w *watch) gaveUp() bool {
	select {
	case <-w.stalled:
		return true
	default:
		return false
	}
}

// close closes the store, unless that was done.
func (w *watch) close(how func() error) error {
	if !w.left.CompareAndSwap(false, true) {
		return nil
	}
	defer w.end()
	return how()
}

func (w *watch) run() {
	tick := w.d.s.clk.NewTicker(stallPeriod)
	defer tick.Stop()
	if !w.await(tick.C()) {
		return
	}
	for w.fs.Busy() {
		select {
		case <-w.over.Done():
			return
		case <-tick.C():
		}
	}
	w.answers()
}

// await returns once the disk stalls, and has given it up. It returns false if there
// is nothing more to be watched.
func (w *watch) await(ticks <-chan time.Time) bool {
	var finished func() uint64
	if c, ok := w.d.s.cfg.FS.(vfs.Counter); ok {
		finished = c.Finished(w.d.path)
	}
	var s silence
	for {
		select {
		case <-w.over.Done():
			return false
		case <-ticks:
		}
		age := w.fs.Tick()
		if vfs.Short(shortFor) { // it may be descriptors that it waits for
			s = silence{}
			continue
		}
		if s.tooLong(age, finished) {
			return w.giveUp(chunkstore.Stalled(time.Duration(age) * stallPeriod))
		}
	}
}

// silence is for how long a disk has finished nothing though it was asked to.
type silence struct {
	last    uint64
	periods int
}

// tooLong reports whether the disk is stalled. age is the number of periods for which an
// operation has been running.
func (s *silence) tooLong(age int, finished func() uint64) bool {
	if age == 0 {
		s.periods = 0
		return false
	}
	if finished != nil {
		n := finished()
		if s.periods > 0 && n != s.last {
			s.periods = 0
		}
		s.last = n
		s.periods++
	}
	return min(age, s.periods) >= int(stallAfter/stallPeriod) || age >= int(hangAfter/stallPeriod)
}

// giveUp cuts the disk off. It returns false if it was not open yet: then whoever
// opens it hears of it.
func (w *watch) giveUp(cause error) bool {
	w.d.s.log.Error("a disk is unresponsive and is taken out of service until it responds", "disk", w.d.path, "err", cause)
	w.fs.Cut(cause)
	w.mu.Lock()
	w.cause = cause
	store := w.store
	w.mu.Unlock()
	close(w.stalled)
	if store != nil {
		store.GiveUp(cause)
	}
	return store != nil
}

// answers has a stalled disk reopened after its pending operations have ended. If a sync among them
// has failed, the disk has failed (I-8).
func (w *watch) answers() {
	d, s := w.d, w.d.s
	if err := w.fs.SyncError(); err != nil {
		w.store.GiveUp(err)
		return
	}
	s.log.Info("an unresponsive disk responds again", "disk", d.path)
	if s.ctx.Err() != nil || w.left.Load() {
		return // it is being closed
	}
	if err := w.close(w.store.Abandon); err != nil {
		s.log.Warn("cannot close a previously unresponsive disk cleanly", "disk", d.path, "err", err)
	}
	next := &disk{s: s, conf: d.conf, path: d.path, labels: d.labels, broken: w.cause}
	if s.clk.Now().Sub(w.since) < stallCalm {
		next.stalls = d.stalls + 1
	}
	s.openMu.Lock()
	i := slices.Index(s.disks, d)
	if i >= 0 {
		s.disks[i] = next
	}
	s.openMu.Unlock()
	if i < 0 {
		return // it was removed or replaced
	}
	if next.stalls > 1 {
		s.sleep(s.ctx, min(stallAfter<<min(next.stalls-2, 10), stallRest))
	}
	next.reopen(true)
}

// why is the reason why a disk does not serve, for the masters.
func why(err error) string {
	var stalled chunkstore.Stalled
	if errors.As(err, &stalled) {
		return stalled.Error()
	}
	return err.Error()
}
