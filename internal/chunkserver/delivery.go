package chunkserver

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// delivery is a write on its way to a member.
type delivery struct {
	t       *replica
	a       replication.Action
	m       wire.Replicate
	ctx     context.Context // of the member in this epoch
	pending *rpc.Pending    // nil if nothing was sent yet
}

func newDelivery(t *replica, a *replication.Action) *delivery {
	d := &delivery{t: t, a: *a, ctx: t.job(a.Disk, a.Epoch)}
	d.m = wire.Replicate{Disk: a.Disk, Op: a.Num, Committed: a.Committed, Write: *a.Op.Write}
	d.m.Write.Epoch = a.Epoch
	d.m.Write.Flags &^= wire.WriteAllowed // an ordered write needs no reservation
	return d
}

func (d *delivery) peer() peer { return d.t.peer(d.a.Disk, d.a.Epoch) }

// begin sends the write, if that needs no wait.
func (d *delivery) begin() {
	if d.ctx.Err() == nil {
		d.pending = d.t.l.s.cfg.RPC.Begin(d.peer().addr(), &d.m, nil)
	}
}

func (d *delivery) answered() bool { return d.pending != nil && d.pending.Answered() }

// finish returns when the member has the write or the epoch is over.
func (d *delivery) finish() {
	t, a, m := d.t, &d.a, &d.m
	defer t.work.Done()
	defer writeOf(a.Op).release()
	pause := newBackoff()
	for {
		err := d.once()
		if d.ctx.Err() != nil {
			return
		}
		switch {
		case err == nil:
			t.step(nil, func(g *replication.Group) { g.Acked(a.Op, a.Disk, a.Epoch) })
			return
		case errors.Is(err, ashlar.WrongEpoch):
			return // the watch brings the newer epoch
		case errors.Is(err, ashlar.NoSpace) && m.Write.Flags&replicaForce == 0:
			t.space.setFull()
			m.Write.Flags |= replicaForce
			continue
		case errors.Is(err, ashlar.Corrupt):
			w := a.Op.Write
			if err := d.sendEdges(); err != nil && d.ctx.Err() == nil {
				d.peer().fail(err)
			}
			t.repairs.add(chunkstore.Key{Group: t.group, Layer: w.Layer, Index: w.Chunk})
		case errors.Is(err, ashlar.IO), errors.Is(err, ashlar.NoSpace): // not even in its reserve
			d.peer().fail(err)
		}
		pause.Wait(d.ctx, t.l.s.clk)
	}
}

// once waits for the pending request, or makes a new one.
func (d *delivery) once() error {
	p := d.pending
	d.pending = nil
	switch {
	case p == nil:
		return d.peer().call(d.ctx, &d.m, nil)
	case p.Answered():
		return p.Wait(d.ctx)
	}
	return d.peer().await(d.ctx, p.Wait)
}

// sendEdges gives the member the blocks that the write changes in part. A member before 0.12.0 does not
// fetch them itself.
func (d *delivery) sendEdges() error {
	const b = ashlar.BlockSize
	p, w := d.peer(), d.a.Op.Write
	for _, off := range []uint32{w.Off / b * b, (w.Off + w.Len - 1) / b * b} {
		c, err := d.t.inventory.export(w.Layer, w.Chunk, off, b, p.epoch)
		if err == nil && (len(c.States) == 0 || c.States[0] == chunkstore.Absent) {
			err = d.readThrough(c) // the member's damage is in a lower layer
		}
		if err == nil {
			c.Disk = p.disk
			err = p.change(c)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readThrough fills the Copy of an absent block from the lower layers.
func (d *delivery) readThrough(c *wire.Copy) error {
	t, w := d.t, d.a.Op.Write
	k := chunkstore.Key{Group: t.group, Layer: w.Layer, Index: w.Chunk}
	buf := make([]byte, ashlar.BlockSize)
	sums, zero, err := t.d.store.Read(k, c.Off, ashlar.BlockSize, buf)
	c.ChunkSize, c.Origin = w.ChunkSize, w.Origin
	if c.States = []byte{chunkstore.Zero}; !zero {
		c.States, c.Sums, c.Data = []byte{chunkstore.Data}, sums, buf
	}
	return err
}
