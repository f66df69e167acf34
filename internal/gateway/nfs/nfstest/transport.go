package nfstest

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	lastFragment = 1 << 31
	// redialAfter is the pause after a connection that was refused, or that ended without any answer.
	redialAfter = 20 * time.Millisecond
)

// transport carries calls, by one connection at a time.
type transport struct {
	conf     Config
	lifetime context.Context
	end      context.CancelFunc
	tasks    sync.WaitGroup
	serve    func(c *conn, record []byte) // answers a callback

	xid           atomic.Uint32
	retransmitted atomic.Int64

	sending chan struct{} // a mutex, of conn and of writing to it
	conn    *conn
}

// conn is a connection.
type conn struct {
	net.Conn
	ended    chan struct{}
	answered bool // anything; to be read once it has ended

	mu      sync.Mutex
	waiting map[uint32]chan *reply // by xid
}

func (t *transport) init(conf Config) {
	t.conf, t.sending = conf, make(chan struct{}, 1)
	t.lifetime, t.end = context.WithCancel(context.Background())
}

func (t *transport) close() {
	t.end()
	t.sending <- struct{}{} // no connection is made after this
	<-t.sending
	t.tasks.Wait()
}

// roundTrip sends a call until it is answered.
func (t *transport) roundTrip(ctx context.Context, q *call) (*reply, error) {
	xid := t.xid.Add(1)
	q.finish(xid)
	for {
		answer := make(chan *reply, 1)
		c, err := t.send(ctx, xid, q, answer)
		if err != nil {
			return nil, err
		}
		var late <-chan time.Time
		if t.conf.Timeout > 0 {
			late = time.After(t.conf.Timeout)
		}
		select {
		case r := <-answer:
			return r, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-late:
			_ = c.Close()
			<-c.ended
		case <-c.ended:
		}
		if len(answer) > 0 {
			return <-answer, nil
		}
		t.retransmitted.Add(1)
	}
}

// send sends a call once, and returns by which connection: that ends if it could not be written to.
func (t *transport) send(ctx context.Context, xid uint32, q *call, answer chan *reply) (*conn, error) {
	if err := acquire(ctx, t.sending); err != nil {
		return nil, err
	}
	defer func() { <-t.sending }()
	if t.conn == nil || closed(t.conn.ended) {
		if err := t.connect(ctx); err != nil {
			return nil, err
		}
	}
	c := t.conn
	c.mu.Lock()
	c.waiting[xid] = answer
	c.mu.Unlock()
	deadline, _ := ctx.Deadline()
	if t.conf.Timeout > 0 {
		deadline = time.Now().Add(t.conf.Timeout)
	}
	_ = c.SetWriteDeadline(deadline)
	if err := q.writeTo(c.Conn); err != nil {
		_ = c.Close()
	}
	return c, nil
}

func (t *transport) connect(ctx context.Context) error {
	if t.lifetime.Err() != nil {
		return net.ErrClosed
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.lifetime, cancel)()
	var last error
	for again := t.conn != nil && !t.conn.answered; ; again = true {
		if again && pause(ctx, redialAfter) != nil {
			return errors.Join(ctx.Err(), last)
		}
		raw, err := t.conf.Dial(ctx)
		if last = err; err == nil {
			c := &conn{Conn: raw, ended: make(chan struct{}), waiting: map[uint32]chan *reply{}}
			t.conn = c
			t.tasks.Go(func() { c.receive(t.lifetime, t.serve) })
			return nil
		}
	}
}

// receive hands answers to who waits for them, until the connection or ctx ends.
func (c *conn) receive(ctx context.Context, serve func(*conn, []byte)) {
	defer close(c.ended)
	defer func() { _ = c.Close() }()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	in := bufio.NewReaderSize(c.Conn, 16<<10)
	for {
		r := replies.Get().(*reply)
		var err error
		if r.record, err = readRecord(in, r.record[:0]); err != nil || len(r.record) < 4 {
			return
		}
		if isCall(r.record) {
			go serve(c, r.record)
			continue
		}
		xid := binary.BigEndian.Uint32(r.record)
		c.mu.Lock()
		answer := c.waiting[xid]
		delete(c.waiting, xid)
		c.mu.Unlock()
		if answer != nil {
			c.answered = true
			answer <- r
		}
	}
}

// readRecord appends a record to b (RFC 5531, 11).
func readRecord(in *bufio.Reader, b []byte) ([]byte, error) {
	for {
		head, err := in.Peek(4)
		if err != nil {
			return b, err
		}
		mark := binary.BigEndian.Uint32(head)
		_, _ = in.Discard(4) // they are there
		at, n := len(b), int(mark&^lastFragment)
		if n > messageMax-at {
			return b, errors.New("an answer is longer than was agreed")
		}
		b = slices.Grow(b, n)[:at+n]
		if _, err := io.ReadFull(in, b[at:]); err != nil || mark&lastFragment != 0 {
			return b, err
		}
	}
}

// acquire takes a place in a channel.
func acquire(ctx context.Context, places chan struct{}) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	select {
	case places <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func pause(ctx context.Context, d time.Duration) error {
	clock.Sleep(ctx, clock.Real, d)
	return ctx.Err()
}
