package file

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// queuePartMin is the least data at the end of a piece that is sent at once,
// in bytes: a sequential writer that began in the middle of a piece.
const queuePartMin = 256 << 10

// reserve acquires space for n bytes of dirty data, flushing if there is none.
func (i *inode) reserve(ctx context.Context, n int64) error {
	if !i.dirtyLimit.TryAcquire(n) {
		i.push()
		if err := i.dirtyLimit.Acquire(ctx, n); err != nil {
			return err
		}
	}
	if err := i.takeBuffer(ctx, n); err != nil {
		i.dirtyLimit.Release(n)
		return err
	}
	return nil
}

func (i *inode) unreserve(n int64) {
	i.dirtyLimit.Release(n)
	i.giveBuffer(n)
}

// push starts writing all dirty data.
func (i *inode) push() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.queueAll(false)
	i.start()
}

// buffer takes a write that lies in one piece, in the term that its lease is of.
// io must be shared.
func (i *inode) buffer(ctx context.Context, t *term, p []byte, off uint64) error {
	n := int64(len(p))
	if err := i.reserve(ctx, n); err != nil {
		return err
	}
	i.mu.Lock()
	if !i.continues(t) {
		i.mu.Unlock()
		i.unreserve(n)
		return metacache.ErrSessionExpired
	}
	before := i.dirty.bytes
	e := i.dirty.put(p, off)
	spare := n - (i.dirty.bytes - before)
	i.unsaved.wrote(off+uint64(n), i.stamp())
	switch {
	case i.syncsEarly(e):
		i.queueAll(true)
		i.start()
	case e.end()%PieceSize == 0 && len(e.data) >= queuePartMin:
		i.queueExtent(e, false)
		i.start()
	case i.dirty.bytes > FileDirtyMax/2:
		i.queueAll(false)
		i.start()
	}
	if i.dirty.bytes > 0 || i.unsaved.changed {
		i.age()
	}
	i.mu.Unlock()
	if spare > 0 {
		i.unreserve(spare)
	}
	return nil
}

// bufferAll is buffer of a write anywhere.
func (i *inode) bufferAll(ctx context.Context, t *term, p []byte, off uint64) error {
	for len(p) > 0 {
		n := min(len(p), int(PieceSize-off%PieceSize))
		if err := i.buffer(ctx, t, p[:n], off); err != nil {
			return err
		}
		p, off = p[n:], off+uint64(n)
	}
	return nil
}

// age sets the timer that flushes and commits what stays. mu must be held.
func (i *inode) age() {
	if i.unsaved.aging || i.fs.work.Base.Err() != nil {
		return
	}
	i.unsaved.aging = true
	i.fs.o.Clock.AfterFunc(FlushAge, func() {
		i.mu.Lock()
		i.unsaved.aging = false
		i.mu.Unlock()
		if i.fs.work.Base.Err() != nil {
			return
		}
		ctx, cancel := i.fs.work.Context()
		defer cancel()
		errs := i.failures()
		if i.flush(ctx, false) == nil && i.failures() == errs {
			_ = i.commit(ctx) // tried again, and reported, at close
		}
	})
}

// queueAll makes writebacks of all extents that are not about to be cut, joining neighbours. mu
// must be held.
func (i *inode) queueAll(sync bool) {
	var group []*extent
	flush := func() {
		if len(group) > 0 {
			i.queueGroup(group, sync)
			group = nil
		}
	}
	all := make([]*extent, 0, i.dirty.m.Len())
	i.dirty.m.Scan(func(off uint64, e *extent) bool {
		if i.dirty.cutting && off >= i.dirty.cutAt {
			return false
		}
		all = append(all, e)
		return true
	})
	for _, e := range all {
		if len(group) > 0 {
			if last := group[len(group)-1]; last.end() != e.off || piece(last.off) != piece(e.off) {
				flush()
			}
		}
		group = append(group, e)
	}
	flush()
}

// queueExtent makes a writeback of one extent. mu must be held.
func (i *inode) queueExtent(e *extent, sync bool) { i.queueGroup([]*extent{e}, sync) }

// queueGroup makes one writeback of extents that follow each other in a piece. mu
// must be held.
func (i *inode) queueGroup(group []*extent, sync bool) {
	first := group[0]
	r := &writeback{off: first.off, data: first.data, buf: first.buf, sync: sync}
	for _, e := range group {
		i.dirty.remove(e)
	}
	if len(group) > 1 {
		r.buf = newBuffer(int(group[len(group)-1].end() - first.off))
		r.data = r.buf
		for _, e := range group {
			copy(r.data[e.off-first.off:], e.data)
			freeBuffer(e.buf)
		}
	}
	i.writebacks.add(r)
}

// start sends writebacks that are ready. mu must be held.
func (i *inode) start() {
	for r := i.take(); r != nil; r = i.take() {
		go i.sendAll(i.writebacks.sending, r)
	}
}

// sendAll sends a writeback, and then further writebacks while any is ready. A new goroutine for each would have to grow its stack.
func (i *inode) sendAll(session context.Context, r *writeback) {
	for r != nil {
		i.send(session, r, func() {
			r = i.startButOne()
			session = i.writebacks.sending
		})
	}
}

// startButOne is start, but leaves one writeback to the caller, who sends it in
// i.sending as it is now. mu must be held.
func (i *inode) startButOne() *writeback {
	mine := i.take()
	if mine != nil {
		i.start()
	}
	return mine
}

// take returns a writeback that is ready, counted as in flight; nil if there is
// none, too much is in flight, or the file is suspended. mu must be held.
func (i *inode) take() *writeback {
	for i.recovery.suspended == nil && i.writebacks.flying < FileWritebacksMax && i.writebacks.flyingBytes < FileFlightMax && len(i.writebacks.queue) > 0 {
		r := i.writebacks.queue[0]
		i.writebacks.queue = i.writebacks.queue[1:]
		if r.n <= i.writebacks.expired {
			i.finish(r, metacache.ErrSessionExpired)
			continue
		}
		i.writebacks.flying++
		i.writebacks.flyingBytes += len(r.data)
		i.fs.work.Add(1)
		if i.writebacks.sending == nil {
			i.writebacks.sending, i.writebacks.stop = context.WithCancel(i.fs.work.Base)
		}
		return r
	}
	return nil
}

// send writes a writeback to the object, until session ends.
// The writeback then waits for the end of the suspension: it may be a late write (I-7).
// startNext must start the writebacks that are ready afterwards. It is called with mu held.
func (i *inode) send(session context.Context, r *writeback, startNext func()) {
	defer i.fs.work.Done()
	ctx, cancel := i.fs.work.Bounded(session)
	defer cancel()
	var flags uint32
	if r.sync {
		flags = wire.WriteSync
	}
	var err error
	late := lateWrite{data: metacache.Span{Off: r.off, End: r.end()}}
	for ; ; flags |= wire.WriteAllowed {
		err = i.changeObject(ctx, r.off, uint64(len(r.data)), func(ref *Ref) error {
			return late.try(ctx, func() error { return i.fs.o.Data.WriteAt(ctx, ref, r.data, r.off, flags) })
		})
		i.mu.Lock()
		if !i.refused(err, r.off) || flags&wire.WriteAllowed != 0 {
			break
		}
		i.mu.Unlock()
	}
	if late.abandoned {
		i.mu.Unlock()
		late.guard(i, err)
		i.mu.Lock()
	}
	if err != nil && r.n <= i.writebacks.expired {
		err = metacache.ErrSessionExpired
	}
	i.writebacks.flying--
	i.writebacks.flyingBytes -= len(r.data)
	if session.Err() != nil && i.fs.work.Base.Err() == nil && r.n > i.writebacks.expired {
		i.writebacks.queue = append(i.writebacks.queue, r)
	} else {
		i.finish(r, err)
	}
	startNext()
	i.mu.Unlock()
}

// finish takes a writeback out and lets those go that waited for it. mu must be
// held.
func (i *inode) finish(r *writeback, err error) {
	if err != nil {
		i.fs.o.Logger.Error("write lost: cannot write buffered data to the chunkservers", "inode", i.id, "offset", r.off, "bytes", len(r.data), "err", err)
		i.fail(err)
		i.stored.bounded = false // some of it may be there
		i.advanceShownTime()     // readers have seen it in the buffer
		if r.n > i.writebacks.expired && r.end() > i.known.attr.Size {
			i.unsaved.tear(max(r.off, i.known.attr.Size))
		}
	} else {
		if !r.sync {
			i.stored.plain++
		}
		if r.n > i.writebacks.expired {
			i.unsaved.there = max(i.unsaved.there, r.end())
		}
	}
	i.writebacks.remove(r)
	n := int64(len(r.data))
	freeBuffer(r.buf)
	i.unreserve(n)
}

// flush writes all data that is dirty now and waits for it. Errors of the
// data itself are kept for the handles; flush fails only when ctx ends.
func (i *inode) flush(ctx context.Context, sync bool) error {
	i.mu.Lock()
	i.queueAll(sync)
	var mine *writeback
	if ctx.Done() == nil { // whoever cannot give up does a part of it
		mine = i.startButOne()
	} else {
		i.start()
	}
	end := i.unsaved.end
	if i.writebacks.left == 0 {
		i.unsaved.flushed = end
		i.mu.Unlock()
		return nil
	}
	w := i.writebacks.wait()
	sending := i.writebacks.sending
	i.mu.Unlock()
	if mine != nil {
		i.send(sending, mine, i.start)
	}
	select {
	case <-w.done:
		i.mu.Lock()
		defer i.mu.Unlock()
		i.unsaved.flushed = max(i.unsaved.flushed, end)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// cut has what is dirty from off on stay here until end is called: it is cut then, or goes
// on if nothing is cut after all. io must be held.
func (i *inode) cut(off uint64) (end func(cut bool)) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.dirty.cutting, i.dirty.cutAt = true, off
	return func(cut bool) {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.dirty.cutting = false
		if !cut {
			if i.dirty.bytes > 0 {
				i.age()
			}
			return
		}
		before := i.dirty.bytes
		i.dirty.drop(off)
		i.patches.cut(off)
		i.unspool()
		i.unreserve(before - i.dirty.bytes)
		i.unsaved.changed, i.unsaved.end, i.unsaved.set.Valid, i.unsaved.torn = false, 0, 0, false
	}
}
