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
		w.Flags&wire.WriteRetry == 0 && t.fullUntil() == 0 && t.d.store.FitsNow(uint64(w.Len))
}

// writeLater is write for a request that is answered by whoever finishes it: then it returns
// rpc.ErrLater.
func (t *replica) writeLater(ctx context.Context, r *rpc.Request, w *wire.Write, served func()) error {
	l := t.l
	l.tasks.Add(1) // the caller is one
	wait := &waiter{done: make(chan struct{})}
	answer := func() {
		err := again(t.outcome(wait))
		served()
		r.Answer(nil, err)
		l.leave()
	}
	wait.then = func() {
		if wait.reads.Load() == 0 {
			answer()
			return
		}
		go func() { // they are of an earlier epoch
			wait.users.Wait()
			answer()
		}()
	}
	op := &replication.Op{Write: w, Wait: wait}
	gone := r.Conn.Closed()
	mine, begun, err := t.order(ctx, op)
	if !begun {
		l.leave()
		return err
	}
	if len(mine) == 0 { // others are before it
		go func() {
			select {
			case <-wait.done:
			case <-gone:
				t.step(nil, func(g *replication.Group) { g.Withdraw(op, context.Canceled) })
			}
		}()
	}
	t.start(mine)
	t.applyMine(mine)
	return rpc.ErrLater
}

// errHeldUp is told of a write that was begun: who sends it again waits for that one.
var errHeldUp = ashlar.E("write", ashlar.Timeout, "", errors.New("a replica has not acknowledged the write yet"))

// writeBeside is write for a caller in this process. He must wait neither for a disk that
// hangs nor for a member, since others may be asked then: the local copy is made by another
// goroutine, and the payload is one of our own.
func (t *replica) writeBeside(w *wire.Write) error {
	own := *w
	own.Data = append(rpc.GetBuffer(len(w.Data))[:0], w.Data...)
	wait := &waiter{done: make(chan struct{})}
	mine, begun, err := t.order(t.l.ctx, &replication.Op{Write: &own, Wait: wait})
	if !begun {
		rpc.PutBuffer(own.Data)
		return err
	}
	t.start(mine)
	go t.applyMine(mine)
	late := make(chan struct{})
	defer t.l.s.clk.AfterFunc(soonMax, func() { close(late) })()
	select {
	case <-wait.done:
		if wait.reads.Load() == 0 {
			rpc.PutBuffer(own.Data)
		}
		return t.outcome(wait)
	case <-late:
		return errHeldUp
	}
}

// start sends the members their copies.
func (t *replica) start(mine []replication.Action) {
	for i := range mine {
		if a := &mine[i]; a.Kind == replication.ActSend {
			(&started{delivery: t.deliver(a)}).start()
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
		d.call = s.cfg.RPC.Start(d.t.addr(d.a.Disk), &d.m, nil, d.done)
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
	a.Op.Wait.(*waiter).used()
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
