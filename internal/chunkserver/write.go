package chunkserver

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// replicaForce is a flag of Replicate.Write beyond those of clients: some
// member has applied the write, so a full disk uses its reserve.
const replicaForce = 1 << 31

// handleWrite is the primary's side of a client's write.
func (s *Server) handleWrite(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	w := r.Msg.(*wire.Write)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	served := l.serveClient(w.Group)
	err = l.write(ctx, r, w, served)
	if err != rpc.ErrLater { //nolint:errorlint // it is this very one
		served()
	}
	return nil, err
}

// write admits and makes a client's write. If it returns rpc.ErrLater, served is called when
// that was answered.
func (l *incarnation) write(ctx context.Context, r *rpc.Request, w *wire.Write, served func()) error {
	if err := checkWrite(w); err != nil {
		return err
	}
	t, err := l.admit(ctx, r, &w.Address)
	if err != nil {
		return err
	}
	if err := t.askPermit(ctx, w); err != nil {
		return err
	}
	if _, limited := ctx.Deadline(); !limited && t.plain(w) {
		return t.writeLater(ctx, r, w, served)
	}
	return t.write(ctx, w)
}

// checkWrite refuses what no member could store, before it is ordered.
func checkWrite(w *wire.Write) error {
	subject := func() string { return fmt.Sprintf("pg %d layer %x chunk %d", w.Group, uint64(w.Layer), w.Chunk) }
	zero := w.Flags&wire.WriteZero != 0
	size := w.ChunkSize
	switch {
	case w.Flags&^(wire.WriteSync|wire.WriteRetry|wire.WriteZero|wire.WriteAllowed) != 0,
		w.Len == 0, w.Seq == 0, uint64(w.Off)+uint64(w.Len) > uint64(size), !zero && len(w.Data) != int(w.Len), zero && len(w.Data) != 0,
		size < ashlar.ChunkSizeMin || size > ashlar.ChunkSizeMax || size&(size-1) != 0:
		return ashlar.E("write", ashlar.Invalid, subject(), fmt.Errorf("invalid write of %d bytes at offset %d with chunk size %d, %d bytes of data and sequence"+
			" number %d (a bug or version mismatch in the sender)", w.Len, w.Off, size, len(w.Data), w.Seq))
	case !zero && checksum.Verify(w.Sums, uint64(w.Off), w.Data) >= 0:
		return ashlar.E("write", ashlar.Corrupt, subject(), errors.New("the data of the write does not match its checksums, so it was corrupted before it reached the disk"))
	}
	return nil
}

// write orders a write and waits for its end. The payload must stay valid, so
// it returns only when nobody reads it any more; a caller that gave up meets
// its write withdrawn, or finished.
func (t *replica) write(ctx context.Context, w *wire.Write) error {
	if err := t.room(ctx, w); err != nil {
		return err
	}
	wait := &waiter{done: make(chan struct{})}
	op := &replication.Op{Write: w, Wait: wait}
	mine, begun, err := t.order(ctx, op)
	if !begun {
		return err
	}
	t.carryOut(mine)
	select {
	case <-wait.done:
	case <-ctx.Done():
		t.step(nil, func(g *replication.Group) { g.Withdraw(op, ctx.Err()) })
		<-wait.done
	}
	wait.users.Wait()
	return t.outcome(wait)
}

// order puts a write that has room in line and returns what of it is the caller's to do. If there is
// nothing to wait for, begun is false and err the answer.
func (t *replica) order(ctx context.Context, op *replication.Op) (mine []replication.Action, begun bool, err error) {
	w := op.Write
	if err := t.enough(); err != nil {
		return nil, false, err
	}
	if err := t.sound(ctx, w); err != nil {
		return nil, false, err
	}
	var verdict replication.Verdict
	var other *replication.Op
	mine = t.step(op, func(g *replication.Group) { verdict, other, err = g.Order(op) })
	switch verdict {
	case replication.Refused:
		return nil, false, err
	case replication.Already:
		if w.Flags&wire.WriteSync != 0 { // perhaps made equal since, and so not synced everywhere
			return nil, false, t.sync(ctx, &w.Address, nil)
		}
		return nil, false, t.answerable()
	case replication.Joined:
		return nil, false, t.join(ctx, other.Wait.(*waiter))
	}
	return mine, true, nil
}

// outcome is what is told of a write that is over.
func (t *replica) outcome(w *waiter) error {
	if w.err != nil {
		return w.err
	}
	return t.answerable()
}

// sound verifies the blocks of which a write changes only a part, and repairs
// what is damaged. A block of which no member has a good copy can not be
// changed in part; that is told before the write is ordered, because every
// member would fail at it.
func (t *replica) sound(ctx context.Context, w *wire.Write) error {
	const b = ashlar.BlockSize
	first, last := w.Off/b*b, (w.Off+w.Len-1)/b*b
	edges := [2]uint32{first, last}
	partial := [2]bool{w.Off != first || w.Off+w.Len < first+b, last != first && w.Off+w.Len < last+b}
	k := chunkstore.Key{Group: t.group, Layer: w.Layer, Index: w.Chunk}
	for i, off := range edges {
		if !partial[i] {
			continue
		}
		buf := rpc.GetBuffer(b)
		_, _, err := t.d.store.Read(k, off, b, buf)
		damaged := damage(err) != nil
		if damaged {
			_, _, err = t.readRepaired(ctx, &wire.Read{Address: w.Address, Off: off, Len: b}, buf)
		}
		rpc.PutBuffer(buf)
		if damaged && err != nil {
			return err // any other is found again where it is dealt with
		}
	}
	return nil
}

// join waits for the same write that an earlier request ordered.
func (t *replica) join(ctx context.Context, w *waiter) error {
	select {
	case <-w.done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if w.err != nil {
		return w.err
	}
	return t.answerable()
}

// leased refuses an answer once the lease is over, or the disk was given up: the masters
// may have another primary (I-6).
func (t *replica) leased() error {
	switch {
	case !t.l.lease.valid():
		return ashlar.NoLease
	case t.d.store.Failed() != nil, t.d.catalogDropped():
		return ashlar.NotReady
	}
	return nil
}

// answerable is leased for what acknowledges a write.
func (t *replica) answerable() error {
	if err := t.leased(); err != nil {
		return err
	}
	return t.enough()
}

// enough refuses to acknowledge writes while fewer members are in-sync than
// the pool's write-min asks for; the client tries again.
func (t *replica) enough() error {
	rules := *t.l.rules.Load()
	if len(rules) == 0 {
		return nil
	}
	t.mu.Lock()
	cfg := t.sm.Config()
	have, want := cfg.Count(ashlar.InSync), int(rules[cfg.Pool].Copies)
	t.mu.Unlock()
	if have < want {
		return ashlar.E("write", ashlar.NotReady, fmt.Sprintf("pg %d", t.group),
			fmt.Errorf("the placement group has too few in-sync replicas for writing (%d, but the pool's write-min is %d)", have, want))
	}
	return nil
}

// apply writes to the local disk what the state machine ordered.
func (t *replica) apply(a *replication.Action) {
	w := a.Op.Write
	repairRecords(t, chunkstore.Key{Group: t.group, Layer: w.Layer, Index: w.Chunk}, w.Off, w.Len, a.Epoch)
	err := t.store(w, a.Epoch, chunkstore.Fresh)
	if errors.Is(err, ashlar.NoSpace) { // others may have it already
		t.setFull()
		err = t.awaitRoom(a, t.store(w, a.Epoch, chunkstore.Ordered))
	}
	if damage(err) != nil {
		err = storeOverDamage(t, w, a.Epoch)
	}
	if err != nil {
		t.l.s.log.Error("a write failed on the primary's disk", "group", t.group, "disk", t.d.path, "err", err)
	}
	a.Op.Wait.(*waiter).used()
	t.step(nil, func(g *replication.Group) { g.Applied(a.Op, a.Epoch, err) })
}

// storeOverDamage applies an ordered write that has met damage. Another replica's block may be from
// before or after the write, and either will do. If a partly written block has no source, the primary
// leaves that block unresolved, because a failure would stop the group (I-17).
func storeOverDamage(t *replica, w *wire.Write, e ashlar.Epoch) error {
	r := t.repairer(e)
	r.Write, r.Patient = w, false
	err := r.Do(t.job(t.d.number(), e), func() error { return t.store(w, e, chunkstore.Ordered) })
	if r.Primary && ashlar.KindOf(err) == ashlar.Corrupt {
		return t.store(w, e, chunkstore.Forced)
	}
	return err
}

// store writes to the local disk, durably if asked to.
func (t *replica) store(w *wire.Write, e ashlar.Epoch, claim chunkstore.Claim) error {
	k := chunkstore.Key{Group: t.group, Layer: w.Layer, Index: w.Chunk}
	cw := chunkstore.Write{
		Off: w.Off, Len: w.Len, Zero: w.Flags&wire.WriteZero != 0, Data: w.Data, Sums: w.Sums, Verified: true, // by checkWrite
		ChunkSize: w.ChunkSize, Origin: w.Origin, Epoch: e, Claim: claim,
	}
	err := t.d.store.Write(k, &cw)
	if err == nil && w.Flags&wire.WriteSync != 0 {
		err = t.d.store.SyncChunk(k)
	}
	return err
}

// carryOut does what a write asks for by the goroutine that waits for it: the
// members are sent their copies, then the local one is made, and only then are
// the answers looked at.
func (t *replica) carryOut(mine []replication.Action) {
	sent := make([]*delivery, 0, 4)
	for i := range mine {
		if a := &mine[i]; a.Kind == replication.ActSend {
			d := t.deliver(a)
			d.begin()
			sent = append(sent, d)
		}
	}
	t.applyMine(mine)
	for i, d := range sent {
		if i < len(sent)-1 && !d.answered() { // the members fail apart from each other
			go d.finish()
			continue
		}
		d.finish()
	}
}

// applyMine makes the local copy.
func (t *replica) applyMine(mine []replication.Action) {
	for i := range mine {
		if a := &mine[i]; a.Kind == replication.ActApply {
			t.apply(a)
			t.work.Done()
		}
	}
}

// delivery is a write on its way to a member.
type delivery struct {
	t       *replica
	a       replication.Action
	m       wire.Replicate
	ctx     context.Context // of the member in this epoch
	pending *rpc.Pending    // nil if nothing was sent yet
}

func (t *replica) deliver(a *replication.Action) *delivery {
	d := &delivery{t: t, a: *a, ctx: t.job(a.Disk, a.Epoch)}
	d.m = wire.Replicate{Disk: a.Disk, Op: a.Num, Committed: a.Committed, Write: *a.Op.Write}
	d.m.Write.Epoch = a.Epoch
	d.m.Write.Flags &^= wire.WriteAllowed // what is ordered is written anyway
	return d
}

// begin sends it, if that can be done without waiting.
func (d *delivery) begin() {
	if d.ctx.Err() == nil {
		d.pending = d.t.l.s.cfg.RPC.Begin(d.t.addr(d.a.Disk), &d.m, nil)
	}
}

func (d *delivery) answered() bool { return d.pending != nil && d.pending.Answered() }

// finish returns when the member has the write or the epoch is over.
func (d *delivery) finish() {
	t, a, m := d.t, &d.a, &d.m
	defer t.work.Done()
	defer a.Op.Wait.(*waiter).used()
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
			return // we shall hear of the newer one
		case errors.Is(err, ashlar.NoSpace) && m.Write.Flags&replicaForce == 0:
			t.setFull()
			m.Write.Flags |= replicaForce
			continue
		case errors.Is(err, ashlar.Corrupt):
			w := a.Op.Write
			if err := t.supply(a.Disk, w, a.Epoch); err != nil && d.ctx.Err() == nil {
				t.failed(a.Disk, a.Epoch, err)
			}
			t.repairs.add(chunkstore.Key{Group: t.group, Layer: w.Layer, Index: w.Chunk})
		case errors.Is(err, ashlar.IO), errors.Is(err, ashlar.NoSpace): // not even in its reserve
			t.failed(a.Disk, a.Epoch, err)
		}
		pause.Wait(d.ctx, t.l.s.clk)
	}
}

// once waits for what was sent, or sends it.
func (d *delivery) once() error {
	p := d.pending
	d.pending = nil
	switch {
	case p == nil:
		return d.t.call(d.ctx, d.a.Disk, d.a.Epoch, &d.m, nil)
	case p.Answered():
		return p.Wait(d.ctx)
	}
	return d.t.patiently(d.ctx, d.a.Disk, d.a.Epoch, p.Wait)
}

// supply gives a member the blocks that a write changes in part. A member
// before 0.12.0 does not fetch them itself.
func (t *replica) supply(d ashlar.DiskID, w *wire.Write, e ashlar.Epoch) error {
	const b = ashlar.BlockSize
	for _, off := range []uint32{w.Off / b * b, (w.Off + w.Len - 1) / b * b} {
		c, err := t.export(w.Layer, w.Chunk, off, b, e)
		if err == nil && (len(c.States) == 0 || c.States[0] == chunkstore.Absent) {
			err = t.showBlock(c, w) // it is the block below that is damaged there
		}
		if err == nil {
			c.Disk = d
			err = t.surely(d, e, c)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// showBlock makes a Copy of an absent block one of what shows there.
func (t *replica) showBlock(c *wire.Copy, w *wire.Write) error {
	k := chunkstore.Key{Group: t.group, Layer: w.Layer, Index: w.Chunk}
	buf := make([]byte, ashlar.BlockSize)
	sums, zero, err := t.d.store.Read(k, c.Off, ashlar.BlockSize, buf)
	c.ChunkSize, c.Origin = w.ChunkSize, w.Origin
	if c.States = []byte{chunkstore.Zero}; !zero {
		c.States, c.Sums, c.Data = []byte{chunkstore.Data}, sums, buf
	}
	return err
}
