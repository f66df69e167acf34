package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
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
	if err != rpc.ErrLater { //nolint:errorlint // it is never wrapped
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
	if err := t.permits.request(ctx, w); err != nil {
		return err
	}
	if _, limited := ctx.Deadline(); !limited && t.canStartAsync(w) {
		return newClientWrite(t, w).runAsync(ctx, r, served)
	}
	return t.write(ctx, w)
}

// checkWrite refuses an invalid write before it is ordered.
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

// write performs a client's write, and waits for its result.
func (t *replica) write(ctx context.Context, w *wire.Write) error {
	if err := t.space.check(ctx, w); err != nil {
		return err
	}
	return newClientWrite(t, w).run(ctx)
}

// clientWrite is one write on the primary, from its admission to its result.
type clientWrite struct {
	t  *replica
	op *replication.Op

	done   chan struct{} // closed when the write has finished
	err    error
	onDone func() // called then, if not nil; it must not block
	// parked says that the write has waited for space. Its session may have been fenced meanwhile.
	parked bool

	// refs and refCount both count the actions that still read the payload.
	refCount atomic.Int32
	refs     sync.WaitGroup
}

func newClientWrite(t *replica, w *wire.Write) *clientWrite {
	c := &clientWrite{t: t, done: make(chan struct{})}
	c.op = &replication.Op{Write: w, Wait: c}
	return c
}

func writeOf(op *replication.Op) *clientWrite { return op.Wait.(*clientWrite) }

func (c *clientWrite) retain() {
	c.refCount.Add(1)
	c.refs.Add(1)
}

func (c *clientWrite) release() {
	c.refCount.Add(-1)
	c.refs.Done()
}

// run orders the write, and waits until it has finished or was withdrawn. It returns only when no action
// reads the payload any more.
func (c *clientWrite) run(ctx context.Context) error {
	mine, begun, err := c.order(ctx)
	if !begun {
		return err
	}
	c.replicate(mine)
	select {
	case <-c.done:
	case <-ctx.Done():
		c.withdraw(ctx.Err())
		<-c.done
	}
	c.refs.Wait()
	return c.result()
}

// withdraw fails the write unless it has started.
func (c *clientWrite) withdraw(cause error) {
	c.t.step(nil, func(g *replication.Group) { g.Withdraw(c.op, cause) })
}

// finish receives the result from the state machine.
func (c *clientWrite) finish(err error) {
	c.err = err
	if c.parked && err == nil && c.t.l.fenced(c.op.Write.Session) {
		c.err = ashlar.OutcomeUnknown
	}
	close(c.done)
	if c.onDone != nil {
		c.onDone()
	}
}

// order queues the write, and returns the actions that the caller must perform. If there is nothing to
// wait for, begun is false and err is the result.
func (c *clientWrite) order(ctx context.Context) (mine []replication.Action, begun bool, err error) {
	t, op, w := c.t, c.op, c.op.Write
	if err := t.checkWriteMin(); err != nil {
		return nil, false, err
	}
	if err := t.repairs.beforeWrite(ctx, w); err != nil {
		return nil, false, err
	}
	if err := c.verifyEdges(ctx); err != nil {
		return nil, false, err
	}
	var verdict replication.Verdict
	var other *replication.Op
	mine = t.step(op, func(g *replication.Group) { verdict, other, err = g.Order(op) })
	switch verdict {
	case replication.Refused:
		return nil, false, err
	case replication.Already:
		if w.Flags&wire.WriteSync != 0 { // a takeover may have rewritten it without a sync
			return nil, false, layerSync{t: t, address: &w.Address}.run(ctx)
		}
		return nil, false, t.checkWriteReply()
	case replication.Joined:
		return nil, false, writeOf(other).join(ctx)
	}
	return mine, true, nil
}

// result returns the reply to a finished write.
func (c *clientWrite) result() error {
	if c.err != nil {
		return c.err
	}
	return c.t.checkWriteReply()
}

// verifyEdges verifies and repairs the blocks that the write changes in part. If such a block has no
// intact copy, the write must fail before it is ordered, because every member would fail to apply it.
func (c *clientWrite) verifyEdges(ctx context.Context) error {
	const b = ashlar.BlockSize
	t, w := c.t, c.op.Write
	first, last := w.Off/b*b, (w.Off+w.Len-1)/b*b
	edges := [2]uint32{first, last}
	partial := [2]bool{w.Off != first || w.Off+w.Len < first+b, last != first && w.Off+w.Len < last+b}
	k := chunkstore.Key{Group: t.group, Layer: w.Layer, Index: w.Chunk}
	for i, off := range edges {
		if !partial[i] {
			continue
		}
		if chunkstore.IsUpper(t.d.store, k) {
			_, _, _ = t.d.store.Info(k) // opens the chunk, because a read may skip it and miss its damage
		}
		buf := rpc.GetBuffer(b)
		_, _, err := t.d.store.Read(k, off, b, buf)
		damaged := damage(err) != nil
		if damaged {
			_, _, err = clientRead{t, &wire.Read{Address: w.Address, Off: off, Len: b}, buf}.readRepaired(ctx)
		}
		rpc.PutBuffer(buf)
		if errors.Is(err, chunkstore.ErrStripeUnavailable) {
			return err
		}
		if damaged && err != nil && (unlessDamage(err) != nil || !c.zeroesTruncatedPart(k, off)) {
			return err // the write meets any other error again
		}
	}
	return nil
}

// zeroesTruncatedPart reports whether the write leaves the unresolved block at an offset unchanged. A client
// sends such a write before it extends a file.
func (c *clientWrite) zeroesTruncatedPart(k chunkstore.Key, off uint32) bool {
	w := c.op.Write
	if w.Flags&wire.WriteZero == 0 || w.Off < off {
		return false
	}
	own, err := c.t.d.store.Inspect(k, off, ashlar.BlockSize)
	return err == nil && len(own.List) == 1 && chunkstore.IsTruncatedBefore(own.List[0], w.Off-off)
}

// join lets a retry of the write wait for its result.
func (c *clientWrite) join(ctx context.Context) error {
	select {
	case <-c.done:
		return c.result()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// replicate performs the write's actions in the caller's goroutine. It sends the write to the members,
// applies it locally, and then waits for the replies.
func (c *clientWrite) replicate(mine []replication.Action) {
	sent := make([]*delivery, 0, 4)
	for i := range mine {
		if a := &mine[i]; a.Kind == replication.ActSend {
			d := newDelivery(c.t, a)
			d.begin()
			sent = append(sent, d)
		}
	}
	c.applyOwn(mine)
	for i, d := range sent {
		if i < len(sent)-1 && !d.answered() { // one member must not delay the detection of another's failure
			go d.finish()
			continue
		}
		d.finish()
	}
}

// applyOwn performs the local action, if it is among mine.
func (c *clientWrite) applyOwn(mine []replication.Action) {
	for i := range mine {
		if a := &mine[i]; a.Kind == replication.ActApply {
			c.apply(a)
			c.t.work.Done()
		}
	}
}

// apply stores the ordered write on the primary's disk.
func (c *clientWrite) apply(a *replication.Action) {
	t, w := c.t, c.op.Write
	err := storeAfterRepair(t, w, a.Epoch, chunkstore.Fresh)
	if errors.Is(err, ashlar.NoSpace) { // other members may have applied it
		t.space.setFull()
		err = t.space.retryWrite(a, t.store(w, a.Epoch, chunkstore.Ordered))
	}
	if damage(err) != nil {
		err = storeOverDamage(t, w, a.Epoch)
	}
	if err != nil && !errors.Is(err, context.Canceled) { // a new epoch or a stop cancels a repair
		t.l.s.log.Error("a write failed on the primary's disk", "group", t.group, "disk", t.d.path, "err", err)
	}
	c.release()
	t.step(nil, func(g *replication.Group) { g.Applied(a.Op, a.Epoch, err) })
}

// edgeRetries is how often an ordered write reads a partly written block again before it gives the block up.
const edgeRetries = 6

// storeOverDamage applies an ordered write that has met damage. Another replica's block may be from
// before or after the write, and either will do. If a partly written block has no source, the primary
// leaves that block unresolved, because a failure would stop the group (I-17).
func storeOverDamage(t *replica, w *wire.Write, e ashlar.Epoch) error {
	r := t.repairer(e)
	r.Write, r.Patient = w, false
	ctx, store := t.localJob(e), func() error { return storeAfterRepair(t, w, e, chunkstore.Ordered) }
	err := r.Do(ctx, store)
	// verifyEdges has just read the partly written blocks, so their errors may pass (I-16).
	partial := (w.Off|w.Len)%ashlar.BlockSize != 0
	for i := 0; i < edgeRetries && partial && r.Primary && ashlar.KindOf(err) == ashlar.Corrupt; i++ {
		if !clock.Sleep(ctx, t.l.s.clk, badSectorWait/edgeRetries) {
			return ctx.Err()
		}
		err = r.Do(ctx, store)
	}
	if r.Primary && ashlar.KindOf(err) == ashlar.Corrupt {
		return changeOverBadSectors(t, r, func() error { return storeAfterRepair(t, w, e, chunkstore.Forced) })
	}
	return err
}

// storeAfterRepair runs repairRecords, and then stores a write.
func storeAfterRepair(t *replica, w *wire.Write, e ashlar.Epoch, claim chunkstore.Claim) error {
	k := chunkstore.Key{Group: t.group, Layer: w.Layer, Index: w.Chunk}
	if err := repairRecords(t, k, chunkstore.Region{Off: w.Off, Len: w.Len}, w, e); err != nil {
		return err
	}
	return t.store(w, e, claim)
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
