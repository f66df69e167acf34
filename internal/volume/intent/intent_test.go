package intent

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// cluster has one image in one placement group.
type cluster struct {
	t           *testing.T
	mu          sync.Mutex
	record      wire.ImageWriter
	stores      int
	epoch, loss ashlar.Epoch
}

func (c *cluster) do(_ context.Context, body, reply wire.Message) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch m := body.(type) {
	case *wire.GetAttr:
		reply.(*wire.Entry).Object.Layout.Segments = []ashlar.Segment{{Groups: []ashlar.PGID{1}}}
	case *wire.GetGroups:
		reply.(*wire.GroupsReply).Groups = []ashlar.Group{{ID: 1, Epoch: c.epoch}}
	case *wire.GetImageWriter:
		*reply.(*wire.ImageWriter) = c.record
	case *wire.SetImageWriter:
		c.record = m.Writer
		c.stores++
	}
	return nil
}

func (c *cluster) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cluster) losePower() { c.change(func() { c.epoch++; c.loss = c.epoch }) }

// owner is a Log with its Device.
type owner struct {
	c        *cluster
	log      *Log
	ctx      context.Context
	crash    context.CancelFunc
	unsynced ashlar.Epoch
	onSync   func() error
}

func (*owner) Size() uint64             { return 1 << 20 }
func (o *owner) Ended() <-chan struct{} { return o.ctx.Done() }

func (o *owner) Sync(context.Context) (err error) {
	if o.onSync != nil {
		if err := o.onSync(); err != nil {
			return err
		}
	}
	o.c.change(func() {
		if o.unsynced != 0 && o.unsynced < o.c.loss {
			err = object.ErrUnsyncedLost
		}
		o.unsynced = 0
	})
	return err
}

func (c *cluster) open(boot uint64, remote bool) *owner {
	o := &owner{c: c}
	o.ctx, o.crash = context.WithCancel(c.t.Context())
	var err error
	o.log, err = Open(o.ctx, Options{
		Device: o, Boot: boot, Remote: remote, Do: c.do, Clock: clock.Real,
		LastLoss: func(context.Context, ashlar.PGID) (loss ashlar.Epoch, _ error) {
			c.change(func() { loss = c.loss })
			return loss, nil
		},
	})
	c.expect(err, nil)
	return o
}

func (c *cluster) expect(got, want error) {
	c.t.Helper()
	if !errors.Is(got, want) {
		c.t.Errorf("got %v, want %v", got, want)
	}
}

// write writes once a second.
func (o *owner) write(times int) *owner {
	for range times {
		o.c.expect(o.log.Write(false, func() error {
			o.c.change(func() { o.unsynced = cmp.Or(o.unsynced, o.c.epoch) })
			return nil
		}), nil)
		<-time.After(time.Second)
	}
	return o
}

func (o *owner) writeOnce() error {
	o.write(1)
	return nil
}

func TestADurableChangeFailsIfAConcurrentFlushReportsItsLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, epoch: 1}
		o := c.open(1, false)
		c.expect(o.log.Durably(o.ctx, func() error {
			o.write(1)
			c.losePower()
			c.expect(o.log.Sync(o.ctx), object.ErrUnsyncedLost)
			return nil
		}), object.ErrUnsyncedLost)
	})
}

func TestTheNextOwnerReportsExactlyTheLossesThatNobodyHasReceived(t *testing.T) {
	for _, test := range []struct {
		name   string
		before func(*cluster, *owner)
		want   error
	}{
		{"a failover", func(c *cluster, o *owner) { o.write(1); c.change(func() { c.epoch++ }) }, nil},
		{"a power loss", func(c *cluster, o *owner) { o.write(1); c.losePower() }, ErrInherited},
		{"a power loss before the write", func(c *cluster, o *owner) { c.losePower(); o.write(1) }, nil},
		{"an idle image", func(c *cluster, o *owner) { o.write(1); <-time.After(3 * checkEvery); c.losePower() }, nil},
		{"a write after idling", func(c *cluster, o *owner) { o.write(1); <-time.After(3 * checkEvery); o.write(1); c.losePower() }, ErrInherited},
		{"a closed image", func(c *cluster, o *owner) { c.expect(o.write(1).log.Close(o.ctx), nil); c.losePower() }, nil},
		{"a handover after the loss", func(c *cluster, o *owner) {
			o.write(1)
			c.losePower()
			c.expect(o.log.Close(o.ctx), object.ErrUnsyncedLost)
		}, ErrInherited},
		{"an owner in between that never flushes", func(c *cluster, o *owner) {
			o.write(1).crash()
			c.losePower()
			next := c.open(1, false).write(20)
			<-time.After(3 * checkEvery)
			c.expect(next.log.Close(next.ctx), nil)
			next.crash()
		}, ErrInherited},
		{"a durable change that finds the loss", func(c *cluster, o *owner) {
			o.write(1)
			c.losePower()
			c.expect(o.log.Durably(o.ctx, o.writeOnce), object.ErrUnsyncedLost)
			c.expect(o.log.Durably(o.ctx, o.writeOnce), nil)
			o.write(20)
			<-time.After(3 * checkEvery)
		}, ErrInherited},
		{"a busy owner that has reported the loss", func(c *cluster, o *owner) {
			o.write(1)
			c.losePower()
			c.expect(o.write(20).log.Sync(o.ctx), object.ErrUnsyncedLost)
			o.write(20)
		}, nil},
		{"a writer before a reboot", func(c *cluster, _ *owner) { c.open(2, false).write(1).crash(); c.losePower() }, nil},
		{"a gateway before a reboot", func(c *cluster, _ *owner) { c.open(2, true).write(1).crash(); c.losePower() }, ErrInherited},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &cluster{t: t, epoch: 1}
				first := c.open(1, false)
				test.before(c, first)
				first.crash()
				next := c.open(1, false)
				c.expect(next.log.Sync(next.ctx), test.want)
				c.expect(next.log.Sync(next.ctx), nil)
			})
		})
	}
}

func TestOnlyAnotherWriterPreventsResuming(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, epoch: 1}
		for _, own := range []int{0, 1} {
			for _, others := range []int{0, 1} {
				paused := c.open(1, false).write(own)
				paused.crash()
				c.open(2, false).write(others).crash()
				resumed := c.open(1, false)
				if resumed.crash(); resumed.log.Continues(paused.log) != (others == 0) {
					t.Errorf("wrong result after %d own writes and %d other writes", own, others)
				}
			}
		}
	})
}

func TestABusyOwnerStoresItsRecordOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, epoch: 1}
		o := c.open(1, false)
		for range 100 {
			c.expect(o.write(1).log.Sync(o.ctx), nil)
		}
		if c.stores != 1 {
			t.Errorf("%d changes of the record", c.stores)
		}
	})
}

func TestWaitingCallersShareTheNextSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, epoch: 1}
		o := c.open(1, false)
		syncs, proceed := 0, make(chan struct{})
		o.onSync = func() error {
			syncs++
			<-proceed
			return nil
		}
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() { c.expect(o.log.Durably(o.ctx, func() error { return nil }), nil) })
			synctest.Wait()
		}
		close(proceed)
		callers.Wait()
		if syncs != 2 {
			t.Errorf("%d syncs, want one for the first caller and one for all others", syncs)
		}
	})
}

// Some callers ignore an inherited loss.
func TestAnInheritedLossDoesNotReplaceTheOwnersLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, epoch: 1}
		c.open(1, false).write(1).crash()
		o := c.open(1, false).write(1)
		c.losePower()
		syncs := 0
		o.onSync = func() error {
			if syncs++; syncs == 2 { // the sync that follows the loss
				return ashlar.Canceled
			}
			return nil
		}
		c.expect(o.log.Sync(o.ctx), ashlar.Canceled)
		if err := o.log.Sync(o.ctx); !errors.Is(err, object.ErrUnsyncedLost) || errors.Is(err, ErrInherited) {
			t.Errorf("got %v, want the loss of this owner's writes", err)
		}
	})
}

func TestAnInheritedLossDoesNotHideTheIOErrorOfAnImplicitSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, epoch: 1}
		c.open(1, false).write(1).crash()
		c.losePower()
		o := c.open(1, false)
		c.expect(o.log.Durably(o.ctx, o.writeOnce), nil) // finds the inherited loss
		cause := errors.New("a write failed")
		o.onSync = func() error { return ashlar.E("sync", ashlar.IO, "", cause) }
		c.expect(o.log.Durably(o.ctx, o.writeOnce), cause)
		o.onSync = nil
		c.expect(o.log.Close(o.ctx), cause)
		for _, want := range []error{cause, ErrInherited, nil} {
			c.expect(o.log.Sync(o.ctx), want)
		}
	})
}

func TestCloseFailsIfTheOwnershipEndedBeforeTheWritesWereDurable(t *testing.T) {
	for name, test := range map[string]struct {
		before func(*cluster, *owner)
		want   error
	}{
		"no writes": {func(*cluster, *owner) {}, nil},
		"synced":    {func(c *cluster, o *owner) { c.expect(o.write(1).log.Sync(o.ctx), nil) }, nil},
		"unsynced":  {func(_ *cluster, o *owner) { o.write(1) }, ashlar.NoSession},
		"lost":      {func(c *cluster, o *owner) { o.write(1); c.losePower(); <-time.After(3 * checkEvery) }, object.ErrUnsyncedLost},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &cluster{t: t, epoch: 1}
			o := c.open(1, false)
			test.before(c, o)
			o.crash()
			if err := o.log.Close(t.Context()); !errors.Is(err, test.want) {
				t.Errorf("%s: got %v, want %v", name, err, test.want)
			}
		})
	}
}
