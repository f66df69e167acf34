package chunkserver

import (
	"context"
	"errors"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Waking a goroutine mostly wakes a thread, which takes longer than a small write. So of
// one that nothing is in the way of the answers are taken by whoever reads the members'
// connections, and who asked is answered by whoever finishes it.

// soonMax is how long a member may take for a small write before it is asked again, and then
// waited for as for any other.
const soonMax = memberTimeout / 4

// small tells whether a write mostly takes no longer than waking a thread.
func small(w *wire.Write) bool {
	return len(w.Data) <= rpc.StartMax && w.Flags&(wire.WriteSync|wire.WriteZero) == 0
}

// plain tells whether a write is small, has room and can be put in line without looking at a disk or
// asking a member.
func (t *replica) plain(w *wire.Write) bool {
	return len(w.Data) <= rpc.StartMax && w.Off%ashlar.BlockSize == 0 && w.Len%ashlar.BlockSize == 0 &&
		w.Flags&wire.WriteRetry == 0 && t.space.fullUntil() == 0 && t.d.store.FitsNow(uint64(w.Len))
}

// runAsync is run without the wait. If it returns rpc.ErrLater, the goroutine that finishes the write
// calls served and replies to r.
func (c *clientWrite) runAsync(ctx context.Context, r *rpc.Request, served func()) error {
	l := c.t.l
	l.tasks.Add(1) // safe, because the caller is counted too
	answer := func() {
		err := again(c.result())
		served()
		r.Answer(nil, err)
		l.leave()
	}
	c.onDone = func() {
		if c.refCount.Load() == 0 {
			answer()
			return
		}
		go func() { // actions of an earlier epoch still read the payload
			c.refs.Wait()
			answer()
		}()
	}
	gone := r.Conn.Closed()
	mine, begun, err := c.order(ctx)
	if !begun {
		l.leave()
		return err
	}
	if len(mine) == 0 { // it is queued behind other requests
		go func() {
			select {
			case <-c.done:
			case <-gone:
				c.withdraw(context.Canceled)
			}
		}()
	}
	c.sendAsync(mine)
	c.applyOwn(mine)
	return rpc.ErrLater
}

// errHeldUp is told of a write that was begun: who sends it again waits for that one.
var errHeldUp = ashlar.E("write", ashlar.Timeout, "", errors.New("a replica has not acknowledged the write yet"))

// cloneWrite copies a write, with its payload in a pooled buffer.
func cloneWrite(w *wire.Write) *wire.Write {
	own := *w
	own.Data = append(rpc.GetBuffer(len(w.Data))[:0], w.Data...)
	return &own
}

// runInProcess is run for a caller in this process. The caller must be able to fail over, so it does not
// wait for a hung disk or member. The write can outlive the call, and must come from cloneWrite.
func (c *clientWrite) runInProcess() error {
	t, own := c.t, c.op.Write
	mine, begun, err := c.order(t.l.ctx)
	if !begun {
		rpc.PutBuffer(own.Data)
		return err
	}
	c.sendAsync(mine)
	go c.applyOwn(mine)
	late := make(chan struct{})
	defer t.l.s.clk.AfterFunc(soonMax, func() { close(late) })()
	select {
	case <-c.done:
		if c.refCount.Load() == 0 {
			rpc.PutBuffer(own.Data)
		}
		return c.result()
	case <-late:
		return errHeldUp
	}
}

// sendAsync starts the deliveries among mine.
func (c *clientWrite) sendAsync(mine []replication.Action) {
	for i := range mine {
		if a := &mine[i]; a.Kind == replication.ActSend {
			(&started{delivery: newDelivery(c.t, a)}).start()
		}
	}
}

// started is a delivery whose answer nobody waits for.
type started struct {
	*delivery

	mu   sync.Mutex
	call *rpc.Started
	stop func() bool
}

func (d *started) start() {
	s := d.t.l.s
	d.mu.Lock() // until it is known what to stop
	defer d.mu.Unlock()
	if d.ctx.Err() == nil {
		d.call = s.cfg.RPC.Start(d.peer().addr(), &d.m, nil, d.done)
	}
	if d.call == nil {
		go d.finish()
		return
	}
	d.stop = s.clk.AfterFunc(soonMax, d.late)
}

// done takes the answer.
func (d *started) done(err error) {
	d.mu.Lock()
	stop := d.stop
	d.mu.Unlock()
	stop()
	if err != nil {
		go d.finish() // it asks again, and sees to what is wrong
		return
	}
	a := &d.a
	writeOf(a.Op).release()
	d.t.step(nil, func(g *replication.Group) { g.Acked(a.Op, a.Disk, a.Epoch) })
	d.t.work.Done()
}

// late asks again.
func (d *started) late() {
	d.mu.Lock()
	call := d.call
	d.mu.Unlock()
	if call.Cancel() {
		d.finish()
	}
}
