package blockdev

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// disk is an object in memory. Its generation can be raised, and requests held up.
type disk struct {
	mu    sync.Mutex
	data  []byte
	gen   ashlar.Generation
	syncs int
	// synced is the groups of the last sync.
	synced []ashlar.PGID
	slow   chan struct{} // syncs of anything wait for it, if it is set
	zeros  int
	shared uint64 // zeros below this offset need space, and there is none
	lease  atomic.Int64
	// hold, if set, is waited for by writes before they take effect, as long as
	// their context lasts; held counts those that wait.
	hold chan struct{}
	held atomic.Int64
}

var testLayout = ashlar.Layout{ChunkSize: 1 << 20, Segments: []ashlar.Segment{{StripeUnit: 1 << 20, Groups: []ashlar.PGID{1, 2, 3}}}}

func newDisk(size int) *disk {
	d := &disk{data: make([]byte, size), gen: 1}
	d.lease.Store(int64(time.Minute))
	return d
}

func (d *disk) device(o Options) *Device {
	o.Data, o.Ref, o.Size = d, &object.Ref{Object: wire.Object{Layer: 1, Gen: 1, Layout: testLayout}}, uint64(len(d.data))
	if o.BlockSize == 0 {
		o.BlockSize = 512
	}
	o.Lease = func() time.Duration { return time.Duration(d.lease.Load()) }
	o.Lookup = func(context.Context) (wire.Object, uint64, error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		return wire.Object{Layer: 1, Gen: d.gen, Layout: testLayout}, uint64(len(d.data)), nil
	}
	return New(o)
}

func (d *disk) do(ref *object.Ref, f func()) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ref.Gen != d.gen {
		return ashlar.E("data", ashlar.WrongGeneration, "", nil)
	}
	f()
	return nil
}

func (d *disk) ReadAt(_ context.Context, ref *object.Ref, p []byte, off uint64) error {
	return d.do(ref, func() { copy(p, d.data[off:]) })
}

func (d *disk) WriteAt(ctx context.Context, ref *object.Ref, p []byte, off uint64, _ uint32) error {
	if d.hold != nil {
		d.held.Add(1)
		defer d.held.Add(-1)
		select {
		case <-d.hold:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return d.do(ref, func() { copy(d.data[off:], p) })
}

func (d *disk) SyncGroups(_ context.Context, ref *object.Ref, groups []ashlar.PGID) error {
	if d.slow != nil && len(groups) > 0 {
		<-d.slow
	}
	return d.do(ref, func() { d.syncs++; d.synced = groups })
}

func (d *disk) Zero(_ context.Context, ref *object.Ref, off, n uint64) error {
	if off < d.shared {
		return ashlar.NoSpace
	}
	return d.do(ref, func() { d.zeros++; clear(d.data[off : off+n]) })
}

func (d *disk) Data(ctx context.Context, ref *object.Ref, off, n uint64) (runs [][2]uint64, err error) {
	for end := off + n; off < end; {
		from, err := d.Seek(ctx, ref, off, end, false)
		if err != nil || from == end {
			return runs, err
		}
		if off, err = d.Seek(ctx, ref, from, end, true); err != nil {
			return nil, err
		}
		runs = append(runs, [2]uint64{from, off})
	}
	return runs, nil
}

// Changed implements Data: everything may be.
func (d *disk) Changed(_ context.Context, ref, _ *object.Ref, off, n uint64) (runs [][2]uint64, err error) {
	return [][2]uint64{{off, off + n}}, d.do(ref, func() {})
}

// Seek implements Data: blocks of zeros are holes.
func (d *disk) Seek(_ context.Context, ref *object.Ref, off, size uint64, hole bool) (at uint64, err error) {
	err = d.do(ref, func() {
		for at = off; at < size; at = min((at/ashlar.BlockSize+1)*ashlar.BlockSize, size) {
			block := d.data[at/ashlar.BlockSize*ashlar.BlockSize:][:ashlar.BlockSize]
			if zeros(block) == hole {
				return
			}
		}
	})
	return at, err
}

func zeros(b []byte) bool { return len(b) == 0 || b[0] == 0 && bytes.Equal(b[1:], b[:len(b)-1]) }

func poll(t *testing.T, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(10 * time.Second); !ok(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("not in time: %s", what)
		}
	}
}

func TestADeviceHoldsWhatWasWritten(t *testing.T) {
	const size = zeroWindow + 16<<20
	d := newDisk(size)
	v, model := d.device(Options{}), make([]byte, size)
	r := rand.New(rand.NewPCG(3, 4))
	for range 300 {
		off, n := uint64(r.IntN(size/512-2048))*512, uint64(1+r.IntN(2048))*512
		switch r.IntN(4) {
		case 0:
			if r.IntN(8) == 0 {
				off, n = 0, size
			}
			if err := v.Zero(t.Context(), off, n); err != nil {
				t.Fatal(err)
			}
			clear(model[off : off+n])
		case 1:
			got := make([]byte, n)
			if err := v.ReadAt(t.Context(), got, off); err != nil || !bytes.Equal(got, model[off:off+n]) {
				t.Fatalf("%d bytes at %d: others, %v", n, off, err)
			}
		default:
			p := bytes.Repeat([]byte{byte(1 + r.IntN(255))}, int(n))
			if err := v.WriteAt(t.Context(), p, off, r.IntN(2) == 0); err != nil {
				t.Fatal(err)
			}
			copy(model[off:], p)
		}
		if r.IntN(10) == 0 { // a snapshot, as others see it
			d.mu.Lock()
			d.gen++
			d.mu.Unlock()
		}
	}
	if !bytes.Equal(d.data, model) {
		t.Error("other bytes in the end")
	}
	runs, err := v.Data(t.Context(), 0, size)
	if err != nil {
		t.Fatal(err)
	}
	at := uint64(0)
	for _, x := range append(runs, [2]uint64{size, size}) {
		if !zeros(model[at:x[0]]) {
			t.Errorf("there is data between %d and %d", at, x[0])
		}
		at = x[1]
	}
}

func TestWhatIsNotInTheDeviceIsRefused(t *testing.T) {
	v, ctx := newDisk(1<<20).device(Options{BlockSize: 4096}), t.Context()
	ro := newDisk(1 << 20).device(Options{ReadOnly: true})
	for name, c := range map[string]struct {
		err  error
		want ashlar.Kind
	}{
		"read beyond the end":    {v.ReadAt(ctx, make([]byte, 8192), 1<<20-4096), ashlar.Range},
		"write beyond the end":   {v.WriteAt(ctx, make([]byte, 4096), 1<<20, false), ashlar.Range},
		"an offset that wraps":   {v.Zero(ctx, 1<<64-4096, 8192), ashlar.Range},
		"half a block":           {v.WriteAt(ctx, make([]byte, 2048), 0, false), ashlar.Invalid},
		"between blocks":         {v.ReadAt(ctx, make([]byte, 4096), 512), ashlar.Invalid},
		"write to a read-only":   {ro.WriteAt(ctx, make([]byte, 512), 0, false), ashlar.ReadOnly},
		"zeros to a read-only":   {ro.Zero(ctx, 0, 512), ashlar.ReadOnly},
		"nothing at the end":     {v.ReadAt(ctx, nil, 1<<20), ashlar.Other},
		"the last block of many": {v.ReadAt(ctx, make([]byte, 4096), 1<<20-4096), ashlar.Other},
	} {
		if ashlar.KindOf(c.err) != c.want || c.want == ashlar.Other && c.err != nil {
			t.Errorf("%s: %v", name, c.err)
		}
	}
}

// lateClock is the machine's, later by what it is set to.
type lateClock struct {
	clock.Clock
	late atomic.Int64
}

func (c *lateClock) Now() clock.Time { return c.Clock.Now().Add(time.Duration(c.late.Load())) }

// forgetful is chunkservers that take a layer which was merged and deleted long ago for an
// empty one.
type forgetful struct {
	*disk
	layer atomic.Uint64 // that has the data
}

func (f *forgetful) ReadAt(ctx context.Context, ref *object.Ref, p []byte, off uint64) error {
	if clear(p); uint64(ref.Layer) != f.layer.Load() {
		return nil
	}
	return f.disk.ReadAt(ctx, ref, p, off)
}

// Snapshots that are taken and removed meanwhile move an image's data to other layers; the
// old one would read as zeros.
func TestADeviceThatWasLeftAloneAsksWhereItsDataIs(t *testing.T) {
	c, f := &lateClock{Clock: clock.Real}, &forgetful{disk: newDisk(1 << 20)}
	f.layer.Store(1)
	where := func() wire.Object {
		return wire.Object{Layer: ashlar.LayerID(f.layer.Load()), Gen: 1, Layout: testLayout}
	}
	v := New(Options{
		Data: f, Ref: &object.Ref{Object: where()}, Size: 1 << 20, BlockSize: 512, Clock: c,
		Lease:  func() time.Duration { return time.Minute },
		Lookup: func(context.Context) (wire.Object, uint64, error) { return where(), 1 << 20, nil },
	})
	want := bytes.Repeat([]byte{1}, 512)
	copy(f.data, want)
	for range 3 {
		got := make([]byte, 512)
		if err := v.ReadAt(t.Context(), got, 0); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("layer %d: other bytes, %v", f.layer.Load(), err)
		}
		f.layer.Add(1) // snapshots are taken and removed
		c.late.Add(int64(wire.ObjectLifetime))
	}
}

// I-6
func TestNothingIsAnsweredWithoutALease(t *testing.T) {
	d := newDisk(1 << 20)
	v := d.device(Options{})
	d.lease.Store(0)
	ctx, cancel := context.WithTimeout(t.Context(), 3*leasePause)
	defer cancel()
	if err := v.ReadAt(ctx, make([]byte, 512), 0); !errors.Is(err, ashlar.Canceled) {
		t.Fatalf("answered: %v", err)
	}
	done := make(chan error, 2)
	go func() { done <- v.WriteAt(t.Context(), make([]byte, 512), 0, false) }()
	go func() { done <- v.Sync(t.Context()) }()
	poll(t, "it is synced", func() bool { d.mu.Lock(); defer d.mu.Unlock(); return d.syncs == 1 })
	select {
	case err := <-done:
		t.Fatalf("answered: %v", err)
	default:
	}
	d.lease.Store(int64(time.Second))
	for range 2 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

// I-7
func TestNothingIsSentAfterTheOwnershipHasEnded(t *testing.T) {
	d := newDisk(1 << 20)
	d.hold = make(chan struct{})
	v := d.device(Options{})
	done := make(chan error, 1)
	go func() { done <- v.WriteAt(t.Context(), bytes.Repeat([]byte{1}, 512), 0, false) }()
	poll(t, "it is under way", func() bool { return d.held.Load() == 1 })
	v.End()
	if err := <-done; !errors.Is(err, ashlar.NoSession) {
		t.Errorf("under way: %v", err)
	}
	close(d.hold)
	for name, err := range map[string]error{
		"write": v.WriteAt(t.Context(), make([]byte, 512), 0, false), "read": v.ReadAt(t.Context(), make([]byte, 512), 0),
		"sync": v.Sync(t.Context()), "zero": v.Zero(t.Context(), 0, 512),
	} {
		if !errors.Is(err, ashlar.NoSession) {
			t.Errorf("%s afterwards: %v", name, err)
		}
	}
	if d.data[0] != 0 {
		t.Error("it was written")
	}
}

// A write that its caller does not wait for any more must not land on what the
// next owner writes.
func TestClosingWaitsForWritesThatWereGivenUp(t *testing.T) {
	d := newDisk(1 << 20)
	d.hold = make(chan struct{})
	v := d.device(Options{})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- v.WriteAt(ctx, bytes.Repeat([]byte{1}, 512), 0, false) }()
	poll(t, "it is under way", func() bool { return d.held.Load() == 1 })
	cancel()
	short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := v.Close(short); !errors.Is(err, ashlar.Timeout) {
		t.Fatalf("closed with a write under way: %v", err)
	}
	close(d.hold)
	if err := <-done; err != nil {
		t.Error(err)
	}
	if err := v.Close(t.Context()); err != nil || d.data[0] != 1 {
		t.Errorf("closed: %v", err)
	}
	if err := v.WriteAt(t.Context(), make([]byte, 512), 0, false); !errors.Is(err, ashlar.Canceled) {
		t.Errorf("written after it was closed: %v", err)
	}
}

func TestCompareAndWriteIsOneStep(t *testing.T) {
	d := newDisk(1 << 20)
	v := d.device(Options{})
	var wg sync.WaitGroup
	const workers, each = 8, 50
	for range workers {
		wg.Go(func() {
			old, next := make([]byte, 512), make([]byte, 512)
			for n := 0; n < each; {
				copy(next, old)
				next[0]++
				if next[0] == 0 {
					next[1]++
				}
				equal, err := v.CompareAndWrite(t.Context(), old, next, 512)
				if err != nil {
					t.Error(err)
					return
				}
				if equal {
					n++
				}
				if err := v.ReadAt(t.Context(), old, 512); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	if n := int(d.data[512]) + int(d.data[513])<<8; n != workers*each {
		t.Errorf("counted %d, want %d", n, workers*each)
	}
}

func TestAWriteBeyondANewEndIsRefused(t *testing.T) {
	d := newDisk(1 << 20)
	v := d.device(Options{})
	d.mu.Lock()
	d.data, d.gen = d.data[:1<<19], 2
	d.mu.Unlock()
	if err := v.WriteAt(t.Context(), make([]byte, 512), 1<<19, false); !errors.Is(err, ashlar.Range) || v.Size() != 1<<19 {
		t.Errorf("size %d: %v", v.Size(), err)
	}
	if runs, err := v.Data(t.Context(), 0, 1<<19); err != nil || !reflect.DeepEqual(runs, [][2]uint64(nil)) {
		t.Errorf("%v, %v", runs, err)
	}
}

// Groups that nothing was written to since are left alone, but for the first time:
// the owner before may have written anywhere.
func TestOnlyWhatWasWrittenIsSynced(t *testing.T) {
	d := newDisk(6 << 20)
	v := d.device(Options{})
	sync := func(want ...ashlar.PGID) {
		t.Helper()
		if err := v.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		if slices.Sort(d.synced); !slices.Equal(d.synced, want) {
			t.Errorf("synced groups %v, want %v", d.synced, want)
		}
	}
	sync(1, 2, 3)
	sync()
	if err := v.WriteAt(t.Context(), make([]byte, 1<<20), 512<<10, false); err != nil {
		t.Fatal(err)
	}
	if err := v.WriteAt(t.Context(), make([]byte, 512), 2<<20, true); err != nil { // synced already
		t.Fatal(err)
	}
	sync(1, 2)
	if err := v.Zero(t.Context(), 5<<20, 4096); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*leasePause)
	defer cancel()
	d.lease.Store(0)
	if err := v.Sync(ctx); err == nil {
		t.Error("synced without a lease")
	}
	d.lease.Store(int64(time.Minute))
	sync()
}

// What a sync under way has taken upon itself is not synced yet.
func TestASyncWaitsForTheOneBefore(t *testing.T) {
	d := newDisk(1 << 20)
	d.slow = make(chan struct{})
	v := d.device(Options{})
	if err := v.WriteAt(t.Context(), make([]byte, 512), 0, false); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 2)
	go func() { done <- v.Sync(t.Context()) }()
	poll(t, "the first has begun", func() bool { return len(v.syncing) == 1 })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := v.Sync(ctx); !errors.Is(err, ashlar.Canceled) {
		t.Errorf("the second is answered before the first: %v", err)
	}
	close(d.slow)
	if err := errors.Join(<-done, v.Sync(t.Context())); err != nil {
		t.Error(err)
	}
}

func TestAWriteThatWaitsForItsLeaseIsToldThatTheImageIsLost(t *testing.T) {
	for range 20 { // which of two things is noticed first is chance
		d := newDisk(1 << 20)
		v := d.device(Options{})
		d.lease.Store(0)
		done := make(chan error, 1)
		go func() { done <- v.WriteAt(t.Context(), bytes.Repeat([]byte{1}, 512), 0, false) }()
		poll(t, "it is written", func() bool { d.mu.Lock(); defer d.mu.Unlock(); return d.data[0] == 1 })
		v.End()
		if err := <-done; !errors.Is(err, ashlar.NoSession) {
			t.Fatal(err)
		}
	}
}

// unsure is chunkservers that cannot tell the outcome of some writes.
type unsure struct {
	*disk
	refusals int
}

func (u *unsure) WriteAt(ctx context.Context, ref *object.Ref, p []byte, off uint64, flags uint32) error {
	if u.refusals > 0 {
		u.refusals--
		return ashlar.OutcomeUnknown
	}
	return u.disk.WriteAt(ctx, ref, p, off, flags)
}

// After a power loss, chunkservers refuse the first retried write of an older session.
func TestAWriteWithAnUnknownOutcomeIsRepeated(t *testing.T) {
	u := &unsure{disk: newDisk(1 << 20), refusals: outcomeRetries}
	v := u.device(Options{})
	v.o.Data = u
	want := bytes.Repeat([]byte{1}, 512)
	if err := v.WriteAt(t.Context(), want, 0, true); err != nil || !bytes.HasPrefix(u.data, want) {
		t.Errorf("the write was not repeated: %v", err)
	}
	u.refusals = outcomeRetries + 1
	if err := v.WriteAt(t.Context(), want, 0, true); !errors.Is(err, ashlar.OutcomeUnknown) {
		t.Errorf("got %v, want the error after the last retry", err)
	}
}

func TestZeroSkipsUnwrittenSpace(t *testing.T) {
	const size = 8 << 20
	for _, c := range []struct {
		written  []int
		requests int
	}{
		{nil, 0},
		{[]int{0, 8 << 10, 512 << 10}, 1},
		{[]int{1<<20 - 1, 2 << 20}, 2}, // the chunk between them has no file
	} {
		d := newDisk(size)
		for _, off := range c.written {
			d.data[off] = 1
		}
		if err := d.device(Options{}).Zero(t.Context(), 0, size); err != nil {
			t.Fatal(err)
		}
		if d.zeros != c.requests || !zeros(d.data) {
			t.Errorf("data at %v: %d requests, want %d; all zeros: %v", c.written, d.zeros, c.requests, zeros(d.data))
		}
	}
}

func TestZeroInAFullPoolFreesWhatItCan(t *testing.T) {
	const size = zeroWindow + 1<<20
	d := newDisk(size)
	d.data[0], d.data[8<<20], d.data[size-1], d.shared = 1, 1, 1, 1<<20
	if err := d.device(Options{}).Zero(t.Context(), 0, size); !errors.Is(err, ashlar.NoSpace) || !zeros(d.data[d.shared:]) {
		t.Errorf("got %v, want NoSpace; the unshared data is gone: %v", err, zeros(d.data[d.shared:]))
	}
}

func TestALateLookupDoesNotUndoAResize(t *testing.T) {
	d := newDisk(1 << 20)
	v := d.device(Options{})
	lookup := v.o.Lookup
	v.o.Lookup = func(ctx context.Context) (wire.Object, uint64, error) {
		o, size, err := lookup(ctx)
		d.data = make([]byte, 2<<20)
		v.Resized(2 << 20)
		return o, size, err
	}
	d.gen++
	if err := v.ReadAt(t.Context(), make([]byte, 512), 0); err != nil || v.Size() != 2<<20 {
		t.Errorf("the device has %d bytes: %v", v.Size(), err)
	}
}
