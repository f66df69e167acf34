// Package intent maintains the writer record of an image, which is a write-intent log: the owner tells
// the masters that it is about to write, and later that its writes are synced. The next owner learns
// from the record whether another client has written, and whether a power loss can have lost unsynced
// writes. See docs/internals/format/image.md.
//
// Lock order: Log.syncing or Log.storing, then Log.mu.
package intent

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// checkEvery is how often a Log looks whether it can clear or advance its record. So a record
// changes at most about twice in this time.
const checkEvery = 5 * time.Second

// ErrInherited is [object.ErrUnsyncedLost] for the writes of an earlier owner.
var ErrInherited = fmt.Errorf("the image's previous owner had unsynced writes: %w", object.ErrUnsyncedLost)

// Device is an image that the client owns.
type Device interface {
	Size() uint64
	// Sync also covers the writes of earlier owners, but detects only the loss of its own.
	Sync(ctx context.Context) error
	Ended() <-chan struct{}
}

// Options describe an image and its owner.
type Options struct {
	Inode  ashlar.Inode
	Device Device
	// ID is the writer ID of this owner. The default is a random number.
	ID uint64
	// Boot identifies this machine's current boot, or is 0. Remote means that writes can come from other machines.
	Boot   uint64
	Remote bool
	// Do sends an operation in the owner's session.
	Do func(ctx context.Context, body, reply wire.Message) error
	// LastLoss is [object.Store.LastLoss].
	LastLoss func(context.Context, ashlar.PGID) (ashlar.Epoch, error)
	Clock    clock.Clock
}

// Log is the writer record during one ownership. Its methods may be called concurrently.
type Log struct {
	o            Options
	id, previous uint64 // the writer IDs of this owner, and of the last writer before it
	ctx          context.Context
	stop         context.CancelFunc

	storing sync.Mutex       // held while the record is changed
	record  wire.ImageWriter // as last stored; guarded by storing

	syncing chan struct{}         // full during a sync, so that no other sync succeeds before its loss is noted
	failure atomic.Pointer[error] // the last loss or I/O error of a sync, even if it was reported

	syncsStarted atomic.Uint64
	lastGoodSync uint64 // the number of the last sync that succeeded; guarded by syncing

	mu        sync.Mutex
	claimed   bool              // the record names this owner
	covered   uint64            // the image size for which the record covers unsynced writes, or 0
	writes    *sync.WaitGroup   // the writes that have begun since the last advance
	begun     uint64            // number of writes
	ended     uint64            // number of those that have returned
	synced    uint64            // value of ended before the last complete sync
	inherited []wire.GroupEpoch // unsynced writes of earlier owners, until a sync has checked them
	lost      error             // a loss or I/O error of this owner that Sync has not reported yet
	priorLoss error             // an ErrInherited that Sync has not reported yet
}

// Open reads the record of an image. The Log ends with the device.
func Open(ctx context.Context, o Options) (*Log, error) {
	l := &Log{o: o, id: cmp.Or(o.ID, rand.Uint64()), syncing: make(chan struct{}, 1), writes: new(sync.WaitGroup)}
	if err := o.Do(ctx, &wire.GetImageWriter{Inode: o.Inode}, &l.record); err != nil {
		return nil, err
	}
	if l.record.Boot != 0 && l.record.Boot != o.Boot { // no program that made those writes can use this owner
		l.record.Unsynced = nil
	}
	l.previous, l.inherited = l.record.ID, l.record.Unsynced
	l.ctx, l.stop = context.WithCancel(context.Background())
	go func() {
		<-o.Device.Ended()
		l.stop()
	}()
	go l.maintain()
	return l, nil
}

func (l *Log) deviceEnded() bool {
	select {
	case <-l.o.Device.Ended():
		return true
	default:
		return false
	}
}

// Continues reports whether the image had no other writer between an earlier Log and this one.
func (l *Log) Continues(earlier *Log) bool {
	return l.o.Inode == earlier.o.Inode && (l.previous == earlier.id || l.previous == earlier.previous)
}

// Previous returns the ID of the last writer before this owner.
func (l *Log) Previous() uint64 { return l.previous }

// Claim records this owner as the last writer, and prepares the record for its writes.
func (l *Log) Claim() error {
	err := l.cover(l.previous == l.id) // an owner that only resumes may stay idle
	if err != nil && l.deviceEnded() {
		return ashlar.E("record the writer of an image", ashlar.NoSession, "", nil)
	}
	return err
}

// Write calls write once the record covers it. durable means that write syncs its own data.
func (l *Log) Write(durable bool, write func() error) error {
	l.mu.Lock()
	writes, covered := l.writes, l.covers(durable)
	writes.Add(1)
	l.begun++
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.ended++
		writes.Done()
	}()
	if !covered {
		// A device that has ended refuses the write, with the right error.
		if err := l.cover(durable); err != nil && !l.deviceEnded() {
			return err
		}
	}
	return write()
}

// covers reports whether a write may begin. A larger image may have more groups. l.mu must be held.
func (l *Log) covers(durable bool) bool {
	return l.claimed && (durable || l.covered == l.o.Device.Size())
}

// cover stores the record that a write needs. Like a write, it does not end with the caller's context.
func (l *Log) cover(durable bool) error {
	l.storing.Lock()
	defer l.storing.Unlock()
	l.mu.Lock()
	covered := l.covers(durable)
	l.mu.Unlock()
	if covered {
		return nil
	}
	r, size := l.record, uint64(0)
	if r.ID = l.id; !durable {
		size = l.o.Device.Size()
		now, err := l.epochs()
		if err != nil {
			return err
		}
		if len(r.Unsynced) == 0 || l.o.Remote {
			r.Boot = l.origin()
		}
		r.Unsynced = oldest(r.Unsynced, now)
	}
	if err := l.store(r); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.claimed, l.covered = true, size
	return nil
}

// origin returns wire.ImageWriter.Boot for the writes of this owner.
func (l *Log) origin() uint64 {
	if l.o.Remote {
		return 0
	}
	return l.o.Boot
}

// store replaces the record. It waits for the result even if the device ends, so that the change cannot
// arrive after one of the next owner. l.storing must be held.
func (l *Log) store(r wire.ImageWriter) error {
	if l.deviceEnded() {
		return ashlar.E("record the writer of an image", ashlar.Canceled, "", nil)
	}
	err := l.o.Do(context.Background(), &wire.SetImageWriter{Inode: l.o.Inode, Writer: r}, &wire.Empty{})
	if err != nil {
		return err
	}
	l.record = r
	return nil
}

// Wait returns when the Log of an ended device has finished its last change. The owner may then release the image.
func (l *Log) Wait() {
	l.storing.Lock()
	defer l.storing.Unlock()
	l.stop()
}

// epochs returns the current epochs of the image's groups, sorted by group.
func (l *Log) epochs() (list []wire.GroupEpoch, err error) {
	var e wire.Entry
	if err := l.o.Do(l.ctx, &wire.GetAttr{Inode: l.o.Inode}, &e); err != nil || len(e.Object.Layout.Segments) == 0 {
		return nil, err
	}
	var reply wire.GroupsReply
	if err := l.o.Do(l.ctx, &wire.GetGroups{Groups: e.Object.Layout.AllGroups()}, &reply); err != nil {
		return nil, err
	}
	for _, g := range reply.Groups {
		list = append(list, wire.GroupEpoch{Group: g.ID, Epoch: g.Epoch})
	}
	return oldest(list, nil), nil
}

// oldest returns the lowest epoch of each group in two lists, sorted by group.
func oldest(a, b []wire.GroupEpoch) []wire.GroupEpoch {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y wire.GroupEpoch) int {
		return cmp.Or(cmp.Compare(x.Group, y.Group), cmp.Compare(x.Epoch, y.Epoch))
	})
	return slices.CompactFunc(all, func(x, y wire.GroupEpoch) bool { return x.Group == y.Group })
}
