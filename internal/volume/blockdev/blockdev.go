// Package blockdev is an object used as a block device by its one owner: reads
// and writes go straight to the object layer, nothing is buffered, and a write is
// answered when every in-sync member has it. It does not know what an image is
// called, nor how one becomes its owner; it is told when that ends.
//
// # Ownership
//
// Whoever opens a device for writing owns it for as long as its session with the
// masters lasts and nobody else does (client.OpenImage sees to that with a lock,
// which passes on only when all that the session had sent has landed or is
// refused, I-7). Here that means:
//
//   - Nothing is answered unless the session's lease holds, looked at after the
//     data was read or written (I-6). While it does not, answers wait.
//   - End is called before the session is replaced. What is under way fails then,
//     and none of it is sent under the next session.
//   - A write is never left behind: it is waited for whatever becomes of the
//     caller's context, so that none lands after Close.
//
// When the object's generation was raised, by a snapshot or a change of size, the
// object is looked up again and the request repeated (I-10). The same happens when the
// object reference has expired.
//
// # Lock order
//
//	Device.gate
//	    Device.mu
//	    dirty.mu
//	    flushPattern.mu
//
// Nothing survives a crash but what was written.
package blockdev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// leasePause is how often a session's lease that is over is looked at again.
	leasePause = 20 * time.Millisecond
	// lookupPause is the pause before the object is looked up again while its
	// generation is being raised.
	lookupPause = 10 * time.Millisecond
	// zeroWindow is the most bytes whose runs of data Zero lists at once.
	zeroWindow = 64 << 20
	// zeroGapMax limits the unwritten bytes that Zero includes to save a request.
	zeroGapMax = 1 << 20
)

// Data reads and writes objects. object.Store is one.
type Data interface {
	ReadAt(ctx context.Context, ref *object.Ref, p []byte, off uint64) error
	WriteAt(ctx context.Context, ref *object.Ref, p []byte, off uint64, flags uint32) error
	SyncGroups(ctx context.Context, ref *object.Ref, groups []ashlar.PGID) error
	Zero(ctx context.Context, ref *object.Ref, off, n uint64) error
	Seek(ctx context.Context, ref *object.Ref, off, size uint64, hole bool) (uint64, error)
	Data(ctx context.Context, ref *object.Ref, off, n uint64) ([][2]uint64, error)
	Changed(ctx context.Context, ref, than *object.Ref, off, n uint64) ([][2]uint64, error)
}

// Options are what a Device is made of.
type Options struct {
	Data Data
	// Ref is the object; it is not changed any more.
	Ref *object.Ref
	// Size is in bytes, a multiple of BlockSize, which is 512 or 4096.
	Size      uint64
	BlockSize uint32
	ReadOnly  bool
	// Lease is for how long the session's lease holds.
	Lease func() time.Duration
	// Lookup finds where the data is now, and how much of it there is: the device is no
	// larger. It may be smaller, where a cut was broken off, and grows by Resized alone.
	Lookup func(ctx context.Context) (wire.Object, uint64, error)
	Clock  clock.Clock // nil for the real one
	// ObjectLifetime is how long Ref and an answer of Lookup are used; 0 for wire.ObjectLifetime.
	ObjectLifetime time.Duration
}

// Device is an open block device. Its methods may be called concurrently.
type Device struct {
	o    Options
	size atomic.Uint64
	ref  atomic.Pointer[object.Ref]
	// ctx is what is written under. It ends with the ownership.
	ctx context.Context
	end context.CancelCauseFunc
	// gate is held shared by whatever writes, and alone by CompareAndWrite and
	// Close.
	gate  sync.RWMutex
	mu    sync.Mutex // held while the object is looked up
	dirty dirty
	// syncing is full during a sync. Other syncs wait, because that one may have taken their groups.
	syncing chan struct{}
	// syncsBegun numbers the syncs. lastSynced, which syncing guards, is the number of the last successful sync.
	syncsBegun atomic.Uint64
	lastSynced uint64
	pattern    flushPattern
}

var (
	errClosed   = ashlar.E("image", ashlar.Canceled, "", errors.New("the image is closed"))
	errReadOnly = ashlar.E("image", ashlar.ReadOnly, "", errors.New("the image was opened read-only"))
	errEnded    = ashlar.E("image", ashlar.NoSession, "", errors.New("the session that owned the image has expired; open the image again"))
)

// New returns a device that is open.
func New(o Options) *Device {
	if o.Clock == nil {
		o.Clock = clock.Real
	}
	o.ObjectLifetime = cmp.Or(o.ObjectLifetime, wire.ObjectLifetime)
	d := &Device{o: o, syncing: make(chan struct{}, 1)}
	d.size.Store(o.Size)
	ref := *o.Ref
	ref.Expires, ref.Unsynced = o.Clock.Now().Add(o.ObjectLifetime), new(object.Unsynced)
	d.ref.Store(&ref)
	d.ctx, d.end = context.WithCancelCause(context.Background())
	return d
}

// Size returns the size in bytes.
func (d *Device) Size() uint64 { return d.size.Load() }

// Resized tells the device its size.
func (d *Device) Resized(size uint64) { d.size.Store(size) }

// BlockSize returns the size of a logical block in bytes.
func (d *Device) BlockSize() uint32 { return d.o.BlockSize }

// End ends the ownership, because the session that had it has expired: whatever is
// under way fails and nothing is sent any more. It does not wait.
func (d *Device) End() { d.end(errEnded) }

// Ended is closed when the device can not be used any more.
func (d *Device) Ended() <-chan struct{} { return d.ctx.Done() }

// Close waits until nothing is being written any more, or ctx ends, and ends the
// use of the device. Only if it returns nil may another own it before the
// session ends.
func (d *Device) Close(ctx context.Context) error {
	done := make(chan struct{})
	go func() {
		d.gate.Lock()
		defer d.gate.Unlock()
		d.end(errClosed)
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ashlar.E("close image", ashlar.Timeout, "", errors.New("timed out waiting for the writes to the image that are still in progress"))
	}
}

// check refuses what is not in the device, or not of whole blocks.
func (d *Device) check(op string, off, n uint64) error {
	if size := d.size.Load(); off > size || n > size-off {
		return ashlar.E(op, ashlar.Range, "", fmt.Errorf("the range of %d bytes at offset %d extends past the image size of %d bytes", n, off, size))
	}
	if b := uint64(d.o.BlockSize); (off|n)&(b-1) != 0 {
		return ashlar.E(op, ashlar.Invalid, "", fmt.Errorf("the range of %d bytes at offset %d is not aligned to the block size of %d bytes", n, off, b))
	}
	return nil
}

// ReadAt fills p with what is at off.
func (d *Device) ReadAt(ctx context.Context, p []byte, off uint64) error {
	if err := d.check("read", off, uint64(len(p))); err != nil {
		return err
	}
	ref, err := d.object(ctx)
	if err == nil {
		err = d.o.Data.ReadAt(ctx, ref, p, off)
	}
	if err != nil {
		err = d.repeat(ctx, err, func(ref *object.Ref) error {
			if err := d.check("read", off, uint64(len(p))); err != nil { // the size may be another
				return err
			}
			return d.o.Data.ReadAt(ctx, ref, p, off)
		})
	}
	if err != nil {
		return err
	}
	return d.answer(ctx)
}

// answer returns nil when what was read or written may be answered (I-6).
func (d *Device) answer(ctx context.Context) error {
	for {
		switch {
		case d.ctx.Err() != nil:
			return context.Cause(d.ctx)
		case d.o.Lease() > 0:
			return nil
		}
		if err := d.pause(ctx, leasePause); err != nil {
			return err
		}
	}
}

// pause sleeps for t. It fails if the device or ctx ends first.
func (d *Device) pause(ctx context.Context, t time.Duration) error {
	live := clock.SleepOr(ctx, d.o.Clock, t, d.ctx.Done())
	switch {
	case d.ctx.Err() != nil:
		return context.Cause(d.ctx)
	case !live:
		return ashlar.E("image", ashlar.Canceled, "", ctx.Err())
	}
	return nil
}

// object returns where the data is, and asks the masters if that knowledge has expired.
func (d *Device) object(ctx context.Context) (*object.Ref, error) {
	ref := d.ref.Load()
	if ref.Expired(d.o.Clock.Now()) {
		return d.lookup(ctx, ref)
	}
	return ref, nil
}

// on has f use the object, again if its generation was raised.
func (d *Device) on(ctx context.Context, f func(*object.Ref) error) error {
	ref, err := d.object(ctx)
	if err == nil {
		err = f(ref)
	}
	if err != nil {
		err = d.repeat(ctx, err, f)
	}
	return err
}

// outcomeRetries is how often a write with an unknown outcome is repeated.
const outcomeRetries = 3

// repeat goes on with a request that has failed: if the object's generation was
// raised, with the object as it is now (I-10). It also repeats a write whose outcome
// the chunkservers cannot tell, as after a power loss. The write was not acknowledged
// yet and the device still owns the image, so writing it again is safe.
func (d *Device) repeat(ctx context.Context, err error, do func(*object.Ref) error) error {
	for unknown := 0; ; {
		if d.ctx.Err() != nil {
			return context.Cause(d.ctx)
		}
		if errors.Is(err, ashlar.OutcomeUnknown) && unknown < outcomeRetries {
			unknown++
			if err = do(d.ref.Load()); err == nil {
				return nil
			}
			continue
		}
		if !errors.Is(err, ashlar.WrongGeneration) {
			return err
		}
		was := d.ref.Load()
		ref, lerr := d.lookup(ctx, was)
		if lerr != nil {
			return lerr
		}
		if ref == was { // it is being raised: the masters do not say so yet
			if perr := d.pause(ctx, lookupPause); perr != nil {
				return perr
			}
		}
		if err = do(ref); err == nil {
			return nil
		}
	}
}

// lookup returns where the data is, asking for it unless somebody has since was
// was known.
func (d *Device) lookup(ctx context.Context, was *object.Ref) (*object.Ref, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now := d.ref.Load(); now != was {
		return now, nil
	}
	asked := d.o.Clock.Now()
	o, err := d.lookupAndShrink(ctx)
	if err != nil {
		return nil, err
	}
	if o.Layer == was.Layer && o.Gen == was.Gen && o.Grant == was.Grant && !was.Expired(asked) {
		return was, nil
	}
	ref := *was
	ref.Object, ref.Expires = o, asked.Add(d.o.ObjectLifetime)
	d.ref.Store(&ref)
	return &ref, nil
}

// lookupAndShrink asks for the object, and limits the device to its size. It asks again after a
// concurrent resize, which may be newer than the reply.
func (d *Device) lookupAndShrink(ctx context.Context) (wire.Object, error) {
	for {
		before := d.size.Load()
		o, size, err := d.o.Lookup(ctx)
		if err != nil || d.size.CompareAndSwap(before, min(before, size)) {
			return o, err
		}
	}
}
