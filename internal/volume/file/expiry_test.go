package file_test

import (
	"context"
	"errors"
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
		soft.Recall(h.Inode(), ashlar.LeaseShared)
		if waited := time.Since(abandoned); waited < object.LateWriteMax {
			t.Errorf("the lease was returned after %v, while the write could still be applied", waited)
		}
		soft.Returned([]ashlar.Inode{h.Inode()})
	})
}
