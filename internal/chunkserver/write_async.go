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

// Waking a goroutine usually wakes a thread, which takes longer than a small write. No goroutine therefore
// waits for such a write. The readers of the members' connections handle the acknowledgements, and the
// goroutine that finishes the write replies to the client.

// asyncTimeout is how long a member may take for a small write. The write is then resent synchronously.
const asyncTimeout = memberTimeout / 4

// isSmallWrite reports whether a write usually takes less time than waking a thread.
func isSmallWrite(w *wire.Write) bool {
	return len(w.Data) <= rpc.StartMax && w.Flags&(wire.WriteSync|wire.WriteZero) == 0
}

// canStartAsync reports whether a write is small, fits, and can be queued without a disk read or a
// request to a member.
func (t *replica) canStartAsync(w *wire.Write) bool {
	return len(w.Data) <= rpc.StartMax && w.Off%ashlar.BlockSize == 0 && w.Len%ashlar.BlockSize == 0 &&
		w.Flags&wire.WriteRetry == 0 && t.space.fullUntil() == 0 && t.d.store.FitsNow(uint64(w.Len)) && !throttleOf(t).Active()
}

// runAsync is run without the wait. If it returns rpc.ErrLater, the goroutine that finishes the write
// calls served and replies to r.
func (c *clientWrite) runAsync(ctx context.Context, r *rpc.Request, served func()) error {
	l := c.t.l
	l.tasks.Add(1) // safe, because the caller is counted too
	answer := func() {
		err := retryIfCanceled(c.result())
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

// errWritePending is the result of a write that is still in flight. A retry joins that write.
var errWritePending = ashlar.E("write", ashlar.Timeout, "", errors.New("a replica has not acknowledged the write yet"))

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
	defer t.l.s.clk.AfterFunc(asyncTimeout, func() { close(late) })()
	select {
	case <-c.done:
		if c.refCount.Load() == 0 {
			rpc.PutBuffer(own.Data)
		}
		return c.result()
	case <-late:
		return errWritePending
	}
}

// sendAsync starts the deliveries among mine.
func (c *clientWrite) sendAsync(mine []replication.Action) {
	for i := range mine {
		if a := &mine[i]; a.Kind == replication.ActSend {
			(&asyncDelivery{delivery: newDelivery(c.t, a)}).start()
		}
	}
}

// asyncDelivery is a delivery whose reply is handled by a callback.
type asyncDelivery struct {
	*delivery

	mu   sync.Mutex
	call *rpc.Started
	stop func() bool
}

func (d *asyncDelivery) start() {
	s := d.t.l.s
	d.mu.Lock() // the callbacks need call and stop
	defer d.mu.Unlock()
	if d.ctx.Err() == nil {
		d.call = s.cfg.RPC.Start(d.peer().addr(), &d.m, nil, d.done)
	}
	if d.call == nil {
		go d.finish()
		return
	}
	d.stop = s.clk.AfterFunc(asyncTimeout, d.late)
}

// done handles the reply.
func (d *asyncDelivery) done(err error) {
	d.mu.Lock()
	stop := d.stop
	d.mu.Unlock()
	stop()
	if err != nil {
		go d.finish() // it retries, and handles the error
		return
	}
	a := &d.a
	writeOf(a.Op).release()
	d.t.step(nil, func(g *replication.Group) { g.Acked(a.Op, a.Disk, a.Epoch) })
	d.t.work.Done()
}

// late resends the write after asyncTimeout.
func (d *asyncDelivery) late() {
	d.mu.Lock()
	call := d.call
	d.mu.Unlock()
	if call.Cancel() {
		d.finish()
	}
}
