package blockdev

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// WriteAt stores p at off on every in-sync member, and with sync on stable
// storage. It does not end with ctx once it has begun.
func (d *Device) WriteAt(ctx context.Context, p []byte, off uint64, sync bool) error {
	if err := d.check("write", off, uint64(len(p))); err != nil {
		return err
	}
	if err := d.enter(ctx); err != nil {
		return err
	}
	defer d.gate.RUnlock()
	return d.write(p, off, sync)
}

// enter begins a change: gate is held shared then.
func (d *Device) enter(ctx context.Context) error {
	switch {
	case d.o.ReadOnly:
		return errReadOnly
	case ctx.Err() != nil:
		return ashlar.E("write", ashlar.Canceled, "", ctx.Err())
	}
	d.gate.RLock()
	if d.ctx.Err() != nil {
		d.gate.RUnlock()
		return context.Cause(d.ctx)
	}
	return nil
}

func (d *Device) write(p []byte, off uint64, sync bool) error {
	if !sync {
		sync = d.pattern.beginWrite(len(p))
		defer d.pattern.endWrite()
	}
	var flags uint32
	if sync {
		flags = wire.WriteSync
	}
	ref, err := d.object(d.ctx)
	if err == nil {
		err = d.o.Data.WriteAt(d.ctx, ref, p, off, flags)
	}
	if err != nil {
		err = d.repeat(d.ctx, err, func(ref *object.Ref) error {
			if err := d.check("write", off, uint64(len(p))); err != nil { // the size may be another
				return err
			}
			return d.o.Data.WriteAt(d.ctx, ref, p, off, flags)
		})
	}
	if !sync || err != nil { // then a part of it was written, perhaps
		d.dirty.wrote(&d.ref.Load().Layout, off, uint64(len(p)))
	}
	if err != nil {
		return err
	}
	return d.answer(d.ctx)
}

// CompareAndWrite replaces old at off by new, which is as long, unless something
// else is there: then equal is false. No other write of this device comes
// between.
func (d *Device) CompareAndWrite(ctx context.Context, old, new []byte, off uint64) (equal bool, err error) {
	if len(old) != len(new) {
		return false, ashlar.E("compare and write", ashlar.Invalid, "", nil)
	}
	if err := d.enter(ctx); err != nil {
		return false, err
	}
	d.gate.RUnlock()
	d.gate.Lock()
	defer d.gate.Unlock()
	is := make([]byte, len(old))
	if err := d.ReadAt(ctx, is, off); err != nil || !bytes.Equal(is, old) {
		return false, err
	}
	return true, d.write(new, off, false)
}

// Zero sets [off, off+n) to zeros, and frees the whole 4 KiB blocks in that range.
// It skips unwritten space, because storing zeros there would create chunk files.
//
// Zeros over data that is shared with a snapshot need space. In a full pool, Zero frees the other data
// and then fails with NoSpace.
func (d *Device) Zero(ctx context.Context, off, n uint64) error {
	if err := d.check("zero", off, n); err != nil {
		return err
	}
	if err := d.enter(ctx); err != nil {
		return err
	}
	defer d.gate.RUnlock()
	d.pattern.discarded()
	var full error
	for end := off + n; off < end; {
		if end-off > zeroWindow {
			var err error
			if off, err = d.nextData(ctx, off, end); err != nil {
				return err
			}
		}
		length := min(end-off, zeroWindow)
		err := d.on(d.ctx, func(ref *object.Ref) error { return d.zeroData(ref, off, length) })
		d.dirty.wrote(&d.ref.Load().Layout, off, length)
		if errors.Is(err, ashlar.NoSpace) {
			full = err
		} else if err != nil {
			return err
		}
		off += length
	}
	return cmp.Or(d.answer(d.ctx), full)
}

// zeroData sets the parts of [off, off+n) that hold data to zeros.
func (d *Device) zeroData(ref *object.Ref, off, n uint64) (full error) {
	if err := d.check("zero", off, n); err != nil { // the image may have shrunk
		return err
	}
	runs, err := d.o.Data.Data(d.ctx, ref, off, n)
	if err != nil {
		return err
	}
	// One request covers neighbouring runs. A gap that is shorter than a stripe unit lies in their chunks.
	gap := uint64(zeroGapMax)
	for _, s := range ref.Layout.Segments {
		gap = min(gap, uint64(s.StripeUnit))
	}
	for len(runs) > 0 {
		from, to := runs[0][0], runs[0][1]
		for runs = runs[1:]; len(runs) > 0 && runs[0][0]-to < gap; runs = runs[1:] {
			to = runs[0][1]
		}
		if err := d.o.Data.Zero(d.ctx, ref, from, to-from); errors.Is(err, ashlar.NoSpace) {
			full = err
		} else if err != nil {
			return err
		}
	}
	return full
}

// nextData returns the first offset in [off, end) that holds data, or else end.
func (d *Device) nextData(ctx context.Context, off, end uint64) (at uint64, err error) {
	err = d.on(ctx, func(ref *object.Ref) (err error) {
		at, err = d.o.Data.Seek(ctx, ref, off, end, false)
		return err
	})
	return at, err
}

// Data returns the runs of [off, off+n) that hold data, in order, as start and
// end; what is between them reads as zeros.
func (d *Device) Data(ctx context.Context, off, n uint64) ([][2]uint64, error) {
	return d.runs(ctx, off, n, func(ref *object.Ref) ([][2]uint64, error) { return d.o.Data.Data(ctx, ref, off, n) })
}

// Changed returns where in [off, off+n) the device may differ from another that it
// was cloned from or together with, as Data does. That is open, and a snapshot.
func (d *Device) Changed(ctx context.Context, than *Device, off, n uint64) ([][2]uint64, error) {
	for {
		was := than.ref.Load()
		runs, err := d.runs(ctx, off, n, func(ref *object.Ref) ([][2]uint64, error) {
			return d.changed(ctx, ref, was, than.Size(), off, off+n)
		})
		if err != nil {
			return nil, err
		}
		// Cloned meanwhile it lies in another layer.
		if now, err := than.lookup(ctx, was); err != nil || now == was {
			return runs, err
		}
	}
}

func (d *Device) runs(ctx context.Context, off, n uint64, do func(*object.Ref) ([][2]uint64, error)) (runs [][2]uint64, err error) {
	if err := d.check("data", off, n); err != nil {
		return nil, err
	}
	err = d.on(ctx, func(ref *object.Ref) (err error) {
		runs, err = do(ref)
		return err
	})
	if err != nil {
		return nil, err
	}
	return runs, d.answer(ctx)
}

// Sync returns when everything that was written, also by owners before, is on
// stable storage. Calls that wait for the same sync share the next one.
func (d *Device) Sync(ctx context.Context) error {
	earlier := d.syncsBegun.Load()
	select {
	case d.syncing <- struct{}{}:
		defer func() { <-d.syncing }()
	case <-ctx.Done():
		return ashlar.E("sync", ashlar.Canceled, "", ctx.Err())
	case <-d.ctx.Done():
		return context.Cause(d.ctx)
	}
	if d.lastSynced > earlier {
		return d.answer(ctx)
	}
	number := d.syncsBegun.Add(1)
	d.pattern.flushed()
	groups := d.dirty.take(&d.ref.Load().Layout)
	err := d.on(ctx, func(ref *object.Ref) error { return d.o.Data.SyncGroups(ctx, ref, groups) })
	if err != nil {
		d.dirty.add(groups)
		return err
	}
	d.lastSynced = number
	return d.answer(ctx)
}

// dirty is the placement groups that something was written to since they were last
// synced. The zero value says that it may have been any.
type dirty struct {
	mu     sync.Mutex
	known  bool
	groups map[ashlar.PGID]bool
}

// wrote notes a write that is done and not yet answered: one that is noted earlier
// could be taken for synced by a Sync that did not find it.
func (y *dirty) wrote(l *ashlar.Layout, off, n uint64) {
	y.mu.Lock()
	defer y.mu.Unlock()
	for n > 0 {
		e, err := l.Locate(off, n)
		if err != nil { // it was written nevertheless
			y.known = false
			return
		}
		if !y.groups[e.Group] {
			if y.groups == nil {
				y.groups = map[ashlar.PGID]bool{}
			}
			y.groups[e.Group] = true
		}
		off, n = off+uint64(e.Len), n-uint64(e.Len)
	}
}

// take returns what is to be synced, and forgets it.
func (y *dirty) take(l *ashlar.Layout) []ashlar.PGID {
	y.mu.Lock()
	defer y.mu.Unlock()
	out := make([]ashlar.PGID, 0, len(y.groups))
	for g := range y.groups {
		out = append(out, g)
	}
	if !y.known {
		out = l.AllGroups()
	}
	y.known = true
	clear(y.groups)
	return out
}

// add takes back groups that were not synced.
func (y *dirty) add(groups []ashlar.PGID) {
	y.mu.Lock()
	defer y.mu.Unlock()
	if y.groups == nil {
		y.groups = map[ashlar.PGID]bool{}
	}
	for _, g := range groups {
		y.groups[g] = true
	}
}
