package object

import (
	"context"
	"errors"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
)

// startMax is the largest read that is verified by the goroutine that reads its
// connection, in bytes.
const startMax = 64 << 10

// over is a context that has ended: what is asked under it does not wait.
var over = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// errNotDirect is why a read goes to the primary after all.
var errNotDirect = errors.New("cannot read the chunk file directly from the local disk")

// StartRead begins ReadAt, if it takes one request that can be sent at once, and
// tells whether it did: then is called when p is filled, or with why it is not;
// ReadAt finds a way. It must not block, and may be called before StartRead
// returns. p must not be touched until then.
func (s *Store) StartRead(ref *Ref, p []byte, off uint64, then func(error)) bool {
	if len(p) == 0 || len(p) > startMax || len(p)%ashlar.BlockSize != 0 || off%ashlar.BlockSize != 0 {
		return false
	}
	e, err := ref.Layout.Locate(off, uint64(len(p)))
	if err != nil || int(e.Len) != len(p) || e.Off%ashlar.BlockSize != 0 {
		return false
	}
	k := s.place(e.Group).known()
	if k == nil || k.addr == "" || ref.Expired(s.clock.Now()) {
		return false
	}
	switch done, disk := s.readDirect(ref, k, e.Chunk, p, e.Off); {
	case done:
		then(nil)
		return true
	case disk != nil:
		disk.start(p, func(done bool) {
			if done {
				then(nil)
				return
			}
			then(errNotDirect)
		})
		return true
	}
	r := &startedRead{then: then}
	r.readRequest = readRequest{store: s, ref: ref, chunk: e.Chunk, off: e.Off, len: e.Len, buf: p}
	req, reply, err := r.prepare(over, k)
	if err != nil {
		return false
	}
	r.mu.Lock() // until it is known what to cancel
	defer r.mu.Unlock()
	if r.call = s.rpc.Start(k.addr, req, reply, r.answered); r.call == nil {
		return false
	}
	r.stop = s.clock.AfterFunc(doubtAfter, r.late)
	return true
}

// startedRead is a read that nobody waits for.
type startedRead struct {
	readRequest
	then func(error)

	mu   sync.Mutex
	call *rpc.Started
	stop func() bool
}

func (r *startedRead) answered(err error) {
	if err == nil {
		err = r.done()
	}
	r.mu.Lock()
	stop := r.stop
	r.mu.Unlock()
	stop()
	r.then(err)
}

// late gives up a read whose primary is slow; whoever reads again asks whether the
// group has another.
func (r *startedRead) late() {
	r.mu.Lock()
	call := r.call
	r.mu.Unlock()
	if call.Cancel() {
		r.then(ashlar.E("read", ashlar.Timeout, r.addr, errPrimary))
	}
}

// known returns the group as it is known, nil if it is not.
func (p *place) known() *known {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.now
}
