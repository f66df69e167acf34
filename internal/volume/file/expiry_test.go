package file_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// skippingClock is the machine's clock with time skipped.
type skippingClock struct {
	clock.Clock
	skipped atomic.Int64
}

func (c *skippingClock) Now() clock.Time { return c.Clock.Now().Add(time.Duration(c.skipped.Load())) }

// expiringData refuses expired references, as object.Store does.
type expiringData struct {
	*filetest.Client
	clk     clock.Clock
	refused atomic.Int64
}

func (d *expiringData) WriteAt(ctx context.Context, ref *file.Ref, p []byte, off uint64, flags uint32) error {
	if ref.Expired(d.clk.Now()) {
		d.refused.Add(1)
		return ashlar.WrongGeneration
	}
	return d.Client.WriteAt(ctx, ref, p, off, flags)
}

func TestAnIdleOpenFileAsksAgainWhereItsDataIs(t *testing.T) {
	c, clk := filetest.New(), &skippingClock{Clock: clock.Real}
	cl := c.Client()
	data := &expiringData{Client: cl, clk: clk}
	fs := file.New(file.Options{Meta: cl, Data: data, Volume: c.Volume(), Clock: clk, Lease: func() time.Duration { return time.Minute }})
	cl.Attach(fs)
	h := create(t, fs, "f")
	for round := range int64(3) {
		for range 2 {
			ok(t, h.WriteAt(t.Context(), []byte("data"), 0))
			ok(t, h.Sync(t.Context(), false))
		}
		if n := data.refused.Load(); n != round {
			t.Fatalf("the reference expired %d times in %d lifetimes", n, round)
		}
		clk.skipped.Add(int64(wire.ObjectLifetime))
	}
}

// abandoningData fails writes as object.Store does when a soft mount's timeout ends.
type abandoningData struct{ *filetest.Client }

func (abandoningData) WriteAt(context.Context, *file.Ref, []byte, uint64, uint32) error {
	return errors.Join(ashlar.Timeout, object.ErrAbandoned)
}

// bubbleClock follows the time of a synctest bubble.
type bubbleClock struct{ clock.Clock }

func (bubbleClock) Now() clock.Time { return clock.Time(time.Now().UnixNano()) }

// I-7
func TestOthersWaitUntilAnAbandonedWriteCannotArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := filetest.New()
		cl := c.Client()
		soft := file.New(file.Options{Meta: cl, Data: abandoningData{cl}, Volume: c.Volume(), Clock: bubbleClock{clock.Real}, Lease: func() time.Duration { return time.Minute }})
		cl.Attach(soft)
		defer func() { _ = soft.Close(ctx) }() // it reports the lost write
		h := create(t, soft, "f")
		ok(t, h.WriteAt(ctx, []byte("late"), 0))
		if err := h.Sync(ctx, false); err == nil {
			t.Fatal("the sync of an abandoned write succeeded")
		}
		abandoned := time.Now()
		soft.Recall(h.Inode(), wire.LeaseShared)
		if waited := time.Since(abandoned); waited < object.LateWriteMax {
			t.Errorf("the lease was returned after %v, while the write could still be applied", waited)
		}
		soft.Returned([]ashlar.Inode{h.Inode()})
	})
}

// delayingData abandons writes. As on a chunkserver, a later change of the range makes the write obsolete.
type delayingData struct {
	*filetest.Client
	off    uint64
	arrive func() error
}

func (d *delayingData) WriteAt(_ context.Context, ref *file.Ref, p []byte, off uint64, flags uint32) error {
	p = bytes.Clone(p)
	d.off, d.arrive = off, func() error { return d.Client.WriteAt(ctx, ref, p, off, flags) }
	return errors.Join(ashlar.Timeout, object.ErrAbandoned)
}

func (d *delayingData) Copy(ctx context.Context, _ *file.Ref, _ uint64, to *file.Ref, off, n uint64) error {
	return d.WriteAt(ctx, to, bytes.Repeat([]byte("c"), int(n)), off, 0)
}

func (d *delayingData) Zero(ctx context.Context, ref *file.Ref, off, n uint64) error {
	if off <= d.off && d.off < off+n {
		d.arrive = func() error { return nil }
	}
	return d.Client.Zero(ctx, ref, off, n)
}

// I-7
func TestAnAbandonedWriteDoesNotFillAHoleThatWasZeroedLater(t *testing.T) {
	for name, off := range map[string]uint64{"punch": 10, "extend": 110, "extend after a copy": 110} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := filetest.New()
				data := &delayingData{Client: c.Client()}
				fs := file.New(file.Options{Meta: data.Client, Data: data, Volume: c.Volume(), Clock: bubbleClock{clock.Real}, Lease: func() time.Duration { return time.Minute }})
				data.Attach(fs)
				defer fs.Close(ctx)
				h := create(t, fs, "f")
				ok(t, h.Truncate(ctx, 100))
				var err error
				if name == "extend after a copy" {
					_, err = h.CopyFrom(ctx, h, 0, off, 4)
				} else {
					ok(t, h.WriteAt(ctx, []byte("late"), off))
					err = h.Close(ctx)
					synctest.Wait()
					h = open(t, fs, "f", rw)
				}
				if !errors.Is(err, object.ErrAbandoned) {
					t.Fatalf("the write returned %v", err)
				}
				if name == "punch" {
					ok(t, h.Zero(ctx, 0, 100, true))
				} else {
					ok(t, h.Truncate(ctx, 200))
				}
				ok(t, data.arrive())
				if got := bytes.Trim(contents(t, h), "\x00"); len(got) > 0 {
					t.Errorf("the file contains %q", got)
				}
			})
		})
	}
}

// scriptedData applies every change, and returns the next of its results while there are any.
type scriptedData struct {
	*filetest.Client
	results []error
}

func (d *scriptedData) WriteAt(ctx context.Context, ref *file.Ref, p []byte, off uint64, flags uint32) error {
	err := d.Client.WriteAt(ctx, ref, p, off, flags)
	if err == nil && len(d.results) > 0 {
		err, d.results = d.results[0], d.results[1:]
	}
	return err
}

func (d *scriptedData) Zero(ctx context.Context, ref *file.Ref, off, n uint64) error {
	return d.WriteAt(ctx, ref, make([]byte, n), off, 0)
}

func (d *scriptedData) Copy(ctx context.Context, _ *file.Ref, _ uint64, to *file.Ref, off, n uint64) error {
	return d.WriteAt(ctx, to, bytes.Repeat([]byte("c"), int(n)), off, 0)
}

// I-7
func TestOthersWaitForAnExpiredWriteOnlyIfItsLastRetryFails(t *testing.T) {
	expired := errors.Join(ashlar.WrongGeneration, object.ErrAbandoned)
	write := func(h *file.Handle) error {
		return errors.Join(h.WriteAt(ctx, []byte("late"), 0), h.Sync(ctx, false))
	}
	punch := func(h *file.Handle) error { return h.Zero(ctx, 0, 4, true) }
	copyRange := func(h *file.Handle) error {
		_, err := h.CopyFrom(ctx, h, 0, 4, 4)
		return err
	}
	for name, tc := range map[string]struct {
		change   func(*file.Handle) error
		failures []error
	}{
		"write":                         {write, []error{expired}},
		"write with an unknown outcome": {write, []error{expired, ashlar.OutcomeUnknown}},
		"punch":                         {punch, []error{expired}},
		"punch with an unknown outcome": {punch, []error{expired, ashlar.OutcomeUnknown}},
		"piece with an unknown outcome": {copyRange, []error{expired, ashlar.Unsupported, ashlar.OutcomeUnknown}},
		"copy through the client":       {copyRange, []error{expired, ashlar.Unsupported}},
		"copy with one expired piece":   {copyRange, []error{errors.Join(ashlar.OutcomeUnknown, object.ErrAbandoned)}},
	} {
		for outcome, last := range map[string]error{"succeeds": nil, "fails": ashlar.Timeout} {
			t.Run(name+" "+outcome, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := filetest.New()
					data := &scriptedData{Client: c.Client()}
					fs := file.New(file.Options{Meta: data.Client, Data: data, Volume: c.Volume(), Clock: bubbleClock{clock.Real}, Lease: func() time.Duration { return time.Minute }})
					data.Attach(fs)
					defer fs.Close(ctx)
					h, start := create(t, fs, "f"), time.Now()
					ok(t, write(h))
					data.results = slices.Concat(tc.failures, []error{last})
					if err := tc.change(h); !errors.Is(err, last) || len(data.results) > 0 {
						t.Errorf("the change returned %v and omitted %d attempts, want %v", err, len(data.results), last)
					}
					fs.Recall(h.Inode(), wire.LeaseShared)
					if waited := time.Since(start); (waited >= object.LateWriteMax) != (last != nil) {
						t.Errorf("the lease was kept for %v", waited)
					}
					fs.Returned([]ashlar.Inode{h.Inode()})
				})
			})
		}
	}
}
