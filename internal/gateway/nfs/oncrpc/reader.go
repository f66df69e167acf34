package oncrpc

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// To hand a call to another goroutine wakes a thread, which takes longer than to tell what is known under a
// lease. So while a client makes such calls one at a time, who reads them carries them out.
const (
	// shortMax is how long such a call takes, and shortRun how many in a row are seen first.
	shortMax = 100 * time.Microsecond
	shortRun = 8
	// relieveEvery is how often it is looked whether one takes long all the same. Then another goroutine reads on.
	relieveEvery = 2 * time.Millisecond
)

// reader reads the calls of a connection, until ctx ends, and has them carried out under work.
type reader struct {
	s         *Server
	c         *Conn
	ctx, work context.Context
	workers   *workerPool
	places    chan struct{}  // one for each call that is being carried out
	running   sync.WaitGroup // those, and the reading

	in *bufio.Reader // of the goroutine that reads

	short      atomic.Uint32 // calls in a row that were
	generation atomic.Uint64 // odd while who reads carries a call out; whoever raises it then reads on
	watched    atomic.Bool
}

// read returns when there are no more calls, or another goroutine reads them.
func (r *reader) read() {
	for {
		do := r.next()
		if do == nil {
			r.c.callbacks.end()
			r.running.Done()
			return
		}
		r.places <- struct{}{}
		r.running.Add(1)
		if len(r.places) > 1 || r.in.Buffered() > 0 || r.short.Load() < shortRun || r.c.out.now == nil {
			r.workers.do(do)
			continue
		}
		generation := r.generation.Add(1)
		r.watch(generation)
		if do(); !r.generation.CompareAndSwap(generation, generation+1) {
			return
		}
	}
}

// watch resumes reading if an inline call takes long. A timer for each call would also wake a thread.
func (r *reader) watch(generation uint64) {
	if r.watched.Swap(true) {
		return
	}
	time.AfterFunc(relieveEvery, func() {
		r.watched.Store(false)
		if r.generation.CompareAndSwap(generation, generation+1) {
			r.read()
		} else if now := r.generation.Load(); now%2 == 1 {
			r.watch(now)
		}
	})
}

// next reads a call and returns what carries it out, nil at the end of the connection.
func (r *reader) next() (do func()) {
	for do == nil && r.ctx.Err() == nil {
		if _, err := r.in.Peek(4); err != nil { // however long it is silent
			return nil
		}
		held := r.s.newShare(r.ctx, r.c)
		if held == nil {
			return nil
		}
		var err error
		if do, err = r.receive(held); do == nil {
			held.release()
		}
		if err != nil {
			if !errors.Is(err, io.EOF) && r.ctx.Err() == nil && !r.c.admission.slot.Evicted() {
				r.s.log.Info("rpc: closed a client connection after an error", "client", r.c.Remote, "err", err)
			}
			return nil
		}
	}
	return do
}

// receive reads a call whose first four bytes have come. It returns what carries it out and releases held, nil if
// it is answered already.
func (r *reader) receive(held *share) (do func(), err error) {
	s := r.s
	head, _ := r.in.Peek(4)
	// The size of a record in several fragments is not known yet: it counts as the largest.
	if size := min(binary.BigEndian.Uint32(head)^lastFragment, uint32(s.recordMax)); !held.take(r.ctx, int(size)) {
		return nil, r.ctx.Err()
	}
	b := s.buffers.Get().(*buffers)
	if err := r.record(b); err != nil {
		return nil, err
	}
	if r.c.callbacks.deliver(b.in) {
		return nil, nil
	}
	call, args := &Call{Conn: r.c, share: held}, xdr.NewReader(b.in)
	err = call.decode(&args)
	switch no, refused := errors.AsType[*refusal](err); {
	case refused:
		r.c.refuse(b.out, call.XID, no)
		return nil, nil
	case err != nil:
		return nil, err
	case call.Flavor == authTLS:
		return nil, r.startTLS(call, b.out)
	}
	return func() { r.carryOut(call, args, b) }, nil
}

// record reads one that has begun.
func (r *reader) record(b *buffers) (err error) {
	if !hasRecord(r.in) {
		defer r.s.watchTransfer(r.c)()
	}
	b.in, err = readRecord(r.in, b.in, r.s.recordMax)
	return err
}

func (r *reader) carryOut(call *Call, args xdr.Reader, b *buffers) {
	defer r.running.Done()
	if took := r.s.answer(r.work, call, args, b); took > shortMax || call.share.memory > 0 {
		r.short.Store(0)
	} else {
		r.short.Add(1)
	}
	r.s.buffers.Put(b)
	call.share.release()
	<-r.places
}
