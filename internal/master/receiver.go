package master

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// receiver joins the pieces of a checkpoint into a stream, one transfer at a time.
type receiver struct {
	ctx context.Context
	// accept returns the reader of an announced transfer, or nil to refuse it.
	accept func(*wire.SnapshotBegin) func(io.Reader) error
	wg     sync.WaitGroup

	mu  sync.Mutex
	now *incoming
}

// incoming is a checkpoint that is being received.
type incoming struct {
	stream uint64
	w      *io.PipeWriter
	off    uint64
	err    error // of the reader, once done is closed
	done   chan struct{}
}

func newReceiver(ctx context.Context, accept func(*wire.SnapshotBegin) func(io.Reader) error) *receiver {
	return &receiver{ctx: ctx, accept: accept}
}

// receive serves wire.SnapshotBegin, wire.SnapshotData and wire.SnapshotEnd.
func (t *receiver) receive(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	err := nodeOnly(r)
	if err != nil {
		return nil, err
	}
	switch q := r.Msg.(type) {
	case *wire.SnapshotBegin:
		err = t.begin(q)
	case *wire.SnapshotData:
		err = t.data(ctx, q)
	case *wire.SnapshotEnd:
		err = t.end(ctx, q)
	}
	return &wire.Empty{}, err
}

func (t *receiver) begin(q *wire.SnapshotBegin) error {
	read := t.accept(q)
	t.mu.Lock()
	defer t.mu.Unlock()
	if read == nil || t.ctx.Err() != nil {
		return ashlar.E("receive checkpoint", ashlar.NotReady, "", nil)
	}
	old := t.now
	if old != nil { // its sender has given up
		old.w.CloseWithError(errors.New("this transfer of a metadata checkpoint was replaced by a newer transfer"))
	}
	pr, pw := io.Pipe()
	in := &incoming{stream: q.Stream, w: pw, done: make(chan struct{})}
	t.now = in
	t.wg.Go(func() {
		defer close(in.done)
		if old != nil {
			<-old.done
		}
		in.err = read(pr)
		pr.CloseWithError(errors.Join(in.err, io.ErrClosedPipe))
	})
	return nil
}

func (t *receiver) incoming(stream uint64) (*incoming, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.now != nil && t.now.stream == stream {
		return t.now, nil
	}
	return nil, ashlar.E("receive checkpoint", ashlar.NotExist, "", errors.New("the transfer of the metadata checkpoint was aborted"))
}

func (t *receiver) data(ctx context.Context, q *wire.SnapshotData) error {
	in, err := t.incoming(q.Stream)
	if err != nil {
		return err
	}
	if q.Off != in.off {
		return ashlar.E("receive checkpoint", ashlar.Invalid, "", errors.New("a part of the metadata checkpoint is missing from the transfer"))
	}
	stop := context.AfterFunc(ctx, func() { in.w.CloseWithError(context.Cause(ctx)) })
	defer stop()
	if _, err := in.w.Write(q.Data); err != nil {
		return err
	}
	in.off += uint64(len(q.Data))
	return nil
}

func (t *receiver) end(ctx context.Context, q *wire.SnapshotEnd) error {
	in, err := t.incoming(q.Stream)
	if err != nil {
		return err
	}
	if err := in.w.Close(); err != nil {
		return err
	}
	select {
	case <-in.done:
		return in.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// close ends the transfer and waits for its reader. The receiver's context has ended.
func (t *receiver) close() {
	t.mu.Lock()
	if t.now != nil {
		t.now.w.CloseWithError(context.Canceled)
	}
	t.mu.Unlock()
	t.wg.Wait()
}
