package rpc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestACallEndsAtItsDeadlineAndTheServerKnows(t *testing.T) {
	both(t, func(t *testing.T, f *fixture) {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
		defer cancel()
		err := f.cli.Call(ctx, f.addr, new(wire.Sync), nil)
		if !errors.Is(err, ashlar.Timeout) {
			t.Errorf("%v", err)
		}
		ctx, cancel = context.WithCancel(t.Context())
		time.AfterFunc(10*time.Millisecond, cancel)
		if err := f.cli.Call(ctx, f.addr, new(wire.Sync), nil); !errors.Is(err, ashlar.Canceled) {
			t.Errorf("%v", err)
		}
		if err := f.cli.Call(t.Context(), f.addr, &wire.GetAttr{}, new(wire.Entry)); err != nil {
			t.Errorf("afterwards: %v", err)
		}
	})
}

// stuck is a server that does the handshake and then reads when told to.
func stuck(t *testing.T) (addr string, conns <-chan *link) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ch := make(chan *link, 8)
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { _ = c.Close() })
			l := newLink(c)
			if _, _, err := accept(l, new(testID.withKeyRing()), anybody); err == nil { // a client may end during it
				ch <- l
			}
		}
	})
	t.Cleanup(func() { _ = ln.Close(); wg.Wait() })
	return ln.Addr().String(), ch
}

func TestACanceledCallDoesNotReadItsPayloadAnyMore(t *testing.T) {
	addr, conns := stuck(t)
	cli := NewClient(testID, ClientOptions{})
	defer cli.Close()
	ctx, cancel := context.WithCancel(t.Context())
	const n = 40 // more than the socket takes
	var wg sync.WaitGroup
	var buf [n][]byte
	for i := range n {
		buf[i] = bytes.Repeat([]byte{byte(i + 1)}, 1<<20)
		wg.Go(func() {
			err := cli.Call(ctx, addr, &wire.Write{Len: 1 << 20, Data: buf[i]}, nil)
			if !errors.Is(err, ashlar.Canceled) {
				t.Error(err)
			}
			clear(buf[i]) // ours again: must not show on the wire
		})
	}
	c := <-conns
	next := func(wait time.Duration) error {
		_ = c.conn.SetReadDeadline(time.Now().Add(wait))
		body, err := readFrame(c)
		if err != nil {
			return err
		}
		p := body[len(body)-1<<20:]
		if p[0] == 0 || !bytes.Equal(p, bytes.Repeat(p[:1], len(p))) {
			t.Fatal("a payload changed after its call returned")
		}
		return nil
	}
	if err := next(30 * time.Second); err != nil { // then they are being sent
		t.Fatal(err)
	}
	cancel()
	wg.Wait() // although nothing more was read on the other side
	// What was being written then goes on from a copy: a few frames, or all.
	for next(300*time.Millisecond) == nil {
	}
}

// readFrame reads one frame and returns its body and payload.
func readFrame(c io.Reader) ([]byte, error) {
	var hb [wire.HeaderSize]byte
	if _, err := io.ReadFull(c, hb[:]); err != nil {
		return nil, err
	}
	var h header
	if err := h.parse(hb[:]); err != nil {
		return nil, err
	}
	body := make([]byte, h.body+h.payload)
	_, err := io.ReadFull(c, body)
	return body, err
}

func TestACanceledCallDoesNotTouchItsReplyAnyMore(t *testing.T) {
	addr, conns := stuck(t)
	cli := NewClient(testID, ClientOptions{})
	defer cli.Close()
	ctx, cancel := context.WithCancel(t.Context())
	mine := make([]byte, 1<<20)
	done := make(chan error, 1)
	go func() { done <- cli.Call(ctx, addr, &wire.Read{Len: 1 << 20}, &wire.ReadReply{Data: mine}) }()
	c := <-conns
	f, err := newFrame(header{flags: wire.FlagResponse, id: 1}, &wire.ReadReply{Data: bytes.Repeat([]byte{1}, 1<<20)})
	if err != nil {
		t.Fatal(err)
	}
	bufs, _ := new(output).fill(c.out, []*frame{f})
	sealed := bytes.Join(bufs, nil)
	half := len(sealed) / 2
	calls := func() int {
		cc := cli.existingTarget(addr).first(classData)
		if cc == nil { // its handshake has not ended here
			return 0
		}
		cc.mu.Lock()
		defer cc.mu.Unlock()
		return len(cc.calls)
	}
	waitFor(t, func() bool { return calls() == 1 })
	if _, err := c.conn.Write(sealed[:half]); err != nil {
		t.Fatal(err)
	}
	waitFor(t, func() bool { return calls() == 0 }) // the reader is inside the payload
	cancel()
	if err := <-done; !errors.Is(err, ashlar.Canceled) {
		t.Error(err)
	}
	clear(mine)
	if _, err := c.conn.Write(sealed[half:]); err != nil {
		t.Fatal(err)
	}
	// The connection goes on behind the abandoned payload.
	go func() {
		_, _ = readFrame(c) // the canceled request
		_, _ = readFrame(c)
		e, _ := newFrame(header{flags: wire.FlagResponse, id: 2}, new(wire.Empty))
		_, _ = c.Write(e.head)
	}()
	if err := cli.Call(t.Context(), addr, new(wire.Sync), nil); err != nil {
		t.Error(err)
	}
	if !bytes.Equal(mine, make([]byte, 1<<20)) {
		t.Error("the reply was written after the call returned")
	}
}

func TestCallsFailAtOnceWhenTheirServerDiesAndGoOnWhenItIsBack(t *testing.T) {
	f := newFixture(t, false)
	errs := make(chan error, 1)
	go func() { errs <- f.cli.Call(t.Context(), f.addr, new(wire.Sync), nil) }()
	waitFor(t, func() bool { return f.runs.Load() == 1 })
	f.srv.Close()
	if err := <-errs; !errors.Is(err, ashlar.Unreachable) && !errors.Is(err, ashlar.Canceled) || errors.Is(err, ErrNotSent) {
		t.Errorf("%v", err)
	}
	err := f.cli.Call(t.Context(), f.addr, &wire.GetAttr{}, nil)
	if !errors.Is(err, ashlar.Unreachable) || !errors.Is(err, ErrNotSent) {
		t.Errorf("%v", err)
	}
	addr := f.addr
	f.srv = NewServer(testID, ServerOptions{})
	f.handle()
	f.listen(t, addr)
	waitFor(t, func() bool { return f.cli.Call(t.Context(), addr, &wire.GetAttr{}, nil) == nil })
}

func TestARefusingAddressIsNotDialedByEveryCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int64
		cli := NewClient(testID, ClientOptions{Clock: clocktest.Bubble, Dial: func(context.Context, string) (net.Conn, error) {
			dials.Add(1)
			return nil, errors.New("no")
		}})
		defer cli.Close()
		calls := 0
		for end := time.Now().Add(200 * time.Millisecond); time.Now().Before(end); calls++ {
			_ = cli.Call(t.Context(), "x", &wire.GetAttr{}, nil)
		}
		if dials.Load() > 4 || calls > 50 {
			t.Errorf("%d dials, %d calls", dials.Load(), calls)
		}
	})
}

// Who has no descriptors reaches nobody. A primary that called its members unreachable for that
// would have the masters take healthy copies out of its groups.
func TestAShortageHereIsNoFaultOfWhoIsCalled(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS} {
		cli := NewClient(testID, ClientOptions{Dial: func(context.Context, string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Err: os.NewSyscallError("socket", errno)}
		}})
		defer cli.Close()
		for range 2 { // the second is told what the first has found
			if err := cli.Call(t.Context(), "x", &wire.GetAttr{}, nil); !errors.Is(err, ashlar.Overloaded) || !errors.Is(err, ErrNotSent) {
				t.Errorf("%v: %v", errno, err)
			}
		}
	}
}

func TestAConnectionThatFallsSilentIsClosed(t *testing.T) {
	addr, conns := stuck(t)
	cli := NewClient(testID, ClientOptions{})
	defer cli.Close()
	done := make(chan error, 1)
	go func() { done <- cli.Call(t.Context(), addr, &wire.GetAttr{}, nil) }()
	c := <-conns
	target := cli.existingTarget(addr)
	waitFor(t, func() bool {
		l := target.live(classControl)
		return len(l) == 1 && l[0].waiting.Load() == 1
	})
	conn := target.live(classControl)[0]
	before := conn.link.received.Load()
	alive, _ := newFrame(header{kind: kindAlive, flags: wire.FlagResponse}, nil)
	if _, err := c.Write(alive.head); err != nil {
		t.Fatal(err)
	}
	waitFor(t, func() bool { return conn.link.received.Load() > before })
	for range silentMax/time.Second + 1 { // the first tick sees the sign of life
		select {
		case err := <-done:
			t.Fatalf("closed too early: %v", err)
		default:
		}
		conn.checkSilence(time.Second)
	}
	if err := <-done; !errors.Is(err, ashlar.Unreachable) {
		t.Errorf("%v", err)
	}
}

func TestAWorkingServerSaysThatItIsAlive(t *testing.T) {
	f := newFixture(t, false)
	done := make(chan error, 1)
	go func() { done <- f.cli.Call(t.Context(), f.addr, new(wire.Sync), nil) }()
	waitFor(t, func() bool { return f.runs.Load() == 1 })
	f.srv.mu.Lock()
	var sc *ServerConn
	for _, c := range f.srv.conns {
		sc = c
	}
	f.srv.mu.Unlock()
	cc := f.cli.existingTarget(f.addr).live(classData)[0]
	before := cc.link.received.Load()
	sc.alive()
	waitFor(t, func() bool { return cc.link.received.Load() > before })
	close(f.gate)
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestAServerStopsReadingAtItsLimits(t *testing.T) {
	sc := newServerConn(NewServer(testID, ServerOptions{}), &Peer{}, nil)
	defer sc.server.Close()
	for range PayloadBytesMax / wire.PayloadMax {
		sc.take(wire.PayloadMax)
	}
	taken := make(chan bool, 1)
	go func() { taken <- sc.take(1) }()
	select {
	case <-taken:
		t.Error("took more payload than the limit")
	case <-time.After(10 * time.Millisecond):
	}
	sc.give(wire.PayloadMax, 0)
	if !<-taken {
		t.Error("not taken")
	}
	for sc.inflight < InflightMax {
		sc.take(0)
	}
	go func() { taken <- sc.take(0) }()
	sc.close(errors.New("end"))
	if <-taken {
		t.Error("took a request after the end")
	}
}

func TestManyCallsWaitTheirTurn(t *testing.T) {
	f := newFixture(t, false)
	var wg sync.WaitGroup
	const n = 3 * InflightMax
	for range n {
		wg.Go(func() {
			if err := f.cli.Call(t.Context(), f.addr, new(wire.Sync), nil); err != nil {
				t.Error(err)
			}
		})
	}
	waitFor(t, func() bool { return f.runs.Load() >= InflightMax })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	for range 2 { // on either connection of the class
		if err := f.cli.Call(ctx, f.addr, new(wire.Sync), nil); !errors.Is(err, ashlar.Timeout) {
			t.Errorf("%v", err)
		}
	}
	close(f.gate)
	wg.Wait()
}

// TestNoCallSeesAnothersMemory cancels calls at random moments, and checks
// every byte that arrives anywhere.
func TestNoCallSeesAnothersMemory(t *testing.T) {
	both(t, func(t *testing.T, f *fixture) {
		f.setHandler(kind[*wire.Write](), func(_ context.Context, r *Request) (wire.Message, error) {
			w := r.Msg.(*wire.Write)
			if want := byte(w.Off); len(w.Data) != int(w.Len) || !bytes.Equal(w.Data, bytes.Repeat([]byte{want}, len(w.Data))) {
				t.Errorf("a write of %d arrives damaged", w.Len)
			}
			b := r.Buffer(len(w.Data))
			copy(b, w.Data)
			return &wire.ReadReply{Sums: []uint32{w.Off}, Data: b}, nil
		})
		var wg sync.WaitGroup
		for g := range 8 {
			wg.Go(func() {
				r := rand.New(rand.NewPCG(1, uint64(g)))
				out, in := make([]byte, 1<<20), make([]byte, 1<<20)
				for i := range 60 {
					n := 1 + r.IntN([]int{100, 10000, 1 << 20}[r.IntN(3)])
					mark := byte(g*60 + i + 1)
					fill(out[:n], mark)
					fill(in[:n], mark+1)
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(r.IntN(3000))*time.Microsecond)
					reply := wire.ReadReply{Data: in[:n:n]}
					err := f.cli.Call(ctx, f.addr, &wire.Write{Off: uint32(mark), Len: uint32(n), Data: out[:n]}, &reply)
					cancel()
					if err == nil && !bytes.Equal(in[:n], out[:n]) {
						t.Errorf("the answer of %d bytes differs", n)
					} else if k := ashlar.KindOf(err); err != nil && k != ashlar.Timeout {
						t.Errorf("%v", err)
					}
					fill(out[:n], 0)
					fill(in[:n], 0)
				}
			})
		}
		wg.Wait()
	})
}

func fill(b []byte, v byte) {
	b[0] = v
	for n := 1; n < len(b); n *= 2 {
		copy(b[n:], b[:n])
	}
}

func TestSendIsNotAnswered(t *testing.T) {
	both(t, func(t *testing.T, f *fixture) {
		for _, n := range []int{10, 100 << 10} {
			if err := f.cli.Send(t.Context(), f.addr, &wire.Raft{Data: make([]byte, n)}); err != nil {
				t.Fatal(err)
			}
		}
		waitFor(t, func() bool { return f.runs.Load() == 2 })
	})
}

func TestDataConnectionsShowTheirTicket(t *testing.T) {
	both(t, func(t *testing.T, f *fixture) {
		f.setHandler(kind[*wire.Attach](), func(_ context.Context, r *Request) (wire.Message, error) {
			v := string(r.Msg.(*wire.Attach).Ticket)
			if v == "bad" {
				return nil, ashlar.Auth
			}
			r.Conn.SetValue(v)
			return nil, nil
		})
		var seen atomic.Value
		f.setHandler(kind[*wire.Sync](), func(_ context.Context, r *Request) (wire.Message, error) {
			seen.Store(r.Conn.Value())
			return nil, nil
		})
		var ticket atomic.Value
		ticket.Store("one")
		f.cli.OnConnect(func(_ context.Context, _ string, call func(req, reply wire.Message) error) error {
			return call(&wire.Attach{Ticket: []byte(ticket.Load().(string))}, nil)
		})
		call := func() error { return f.cli.Call(t.Context(), f.addr, new(wire.Sync), nil) }
		if err := call(); err != nil || seen.Load() != "one" {
			t.Fatalf("%v %v", err, seen.Load())
		}
		ticket.Store("two")
		if err := f.cli.Reattach(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := call(); err != nil || seen.Load() != "two" {
			t.Errorf("%v %v", err, seen.Load())
		}
		ticket.Store("bad")
		if err := f.cli.Reattach(t.Context()); !errors.Is(err, ashlar.Auth) {
			t.Errorf("%v", err)
		}
		waitFor(t, func() bool { return errors.Is(call(), ashlar.Auth) })
		if err := f.cli.Call(t.Context(), f.addr, &wire.GetAttr{}, nil); err != nil {
			t.Errorf("a control call: %v", err)
		}
	})
}

// A client had lost its session, and was refused until it had another: nothing keeps it
// from the server any more.
func TestARenewedTicketIsShownAtOnce(t *testing.T) {
	f := newFixture(t, false)
	var good atomic.Bool
	f.setHandler(kind[*wire.Attach](), func(context.Context, *Request) (wire.Message, error) {
		if !good.Load() {
			return nil, ashlar.NoSession
		}
		return nil, nil
	})
	f.cli.OnConnect(func(_ context.Context, _ string, call func(req, reply wire.Message) error) error {
		return call(new(wire.Attach), nil)
	})
	call := func() error { return f.cli.Call(t.Context(), f.addr, &wire.Read{Len: 1}, new(wire.ReadReply)) }
	if err := call(); !errors.Is(err, ashlar.NoSession) {
		t.Fatal(err)
	}
	to := f.cli.existingTarget(f.addr)
	to.mu.Lock()
	to.trouble[classData].until = f.cli.o.Clock.Now().Add(time.Hour)
	to.mu.Unlock()
	good.Store(true)
	if err := f.cli.Reattach(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := call(); err != nil {
		t.Error(err)
	}
}

// A server that is there and not ready yet is asked again soon, as one that refuses
// connections is.
func TestAServerThatIsNotReadyIsTriedAgainSoon(t *testing.T) {
	f := newFixture(t, false)
	for _, err := range []error{ashlar.E("attach", ashlar.NotReady, "", nil), syscall.ECONNREFUSED} {
		to := &target{client: f.cli, addr: f.addr}
		for range 10 {
			_ = to.failed(classData, err)
		}
		if d := to.trouble[classData].length; d > backoffRefused {
			t.Errorf("%v: not before %v", err, d)
		}
	}
}

func TestALocalCallSharesNoMemory(t *testing.T) {
	f := newFixture(t, true)
	kept := make(chan []byte, 1)
	hold := make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	f.setHandler(kind[*wire.Copy](), func(_ context.Context, r *Request) (wire.Message, error) {
		m := r.Msg.(*wire.Copy)
		cancel()
		<-hold
		kept <- bytes.Clone(m.Data)
		return nil, nil
	})
	m := &wire.Copy{Data: bytes.Repeat([]byte{5}, 5000)}
	if err := f.cli.Call(ctx, f.addr, m, nil); !errors.Is(err, ashlar.Canceled) {
		t.Errorf("%v", err)
	}
	clear(m.Data)
	close(hold)
	if got := <-kept; !bytes.Equal(got, bytes.Repeat([]byte{5}, 5000)) {
		t.Error("the handler saw the caller's memory change")
	}
}

func TestEveryPooledPayloadKindTakesItsBuffer(t *testing.T) {
	pooled := 0
	for _, k := range wire.Kinds() {
		m := wire.New(k)
		p, ok := m.(wire.Payloader)
		if !ok {
			continue
		}
		b := GetBuffer(5000)
		if !presetPayload(m, b) {
			continue
		}
		pooled++
		if got := p.PayloadBuffer(5000); &got[0] != &b[0] {
			t.Errorf("%T does not receive into the buffer it was given", m)
		}
	}
	if pooled != 5 {
		t.Errorf("%d kinds", pooled)
	}
	for _, n := range []int{1, 4095, 4096, 4097, 1 << 20} {
		b := GetBuffer(n)
		if len(b) != n || cap(b)&(cap(b)-1) != 0 {
			t.Errorf("%d: length %d capacity %d", n, len(b), cap(b))
		}
		PutBuffer(b)
	}
}

func TestAFrameThatIsTooLargeIsRefusedBeforeItIsSent(t *testing.T) {
	both(t, func(t *testing.T, f *fixture) {
		err := f.cli.Call(t.Context(), f.addr, &wire.Write{Data: make([]byte, wire.PayloadMax+1)}, nil)
		if err == nil {
			t.Error("sent")
		}
		if err := f.cli.Call(t.Context(), f.addr, &wire.GetAttr{}, nil); err != nil {
			t.Errorf("afterwards: %v", err)
		}
	})
}

func TestConnectionsThatSayNothingKeepNobodyOut(t *testing.T) {
	f := &fixture{srv: NewServer(testID, ServerOptions{ConnectionsMax: 2, HalfOpenMax: 8})}
	f.handle()
	f.listen(t, "127.0.0.1:0")
	defer f.srv.Close()
	for range 100 {
		c, err := net.Dial("tcp", f.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	first := NewClient(testID, ClientOptions{})
	defer first.Close()
	if err := first.Call(t.Context(), f.addr, &wire.GetAttr{}, nil); err != nil {
		t.Error(err)
	}
	for range 10 { // places are given back
		c := NewClient(testID, ClientOptions{})
		waitFor(t, func() bool { return c.Call(t.Context(), f.addr, &wire.GetAttr{}, nil) == nil })
		c.Close()
	}
}

// A server that has enough in hand stops reading for as long as that takes. Its kernel
// answers: the connection stays, and with it all calls that wait.
func TestAServerThatReadsNothingForAWhileKeepsItsConnections(t *testing.T) {
	addr, conns := stuck(t)
	cli := NewClient(testID, ClientOptions{})
	const n = 40 // MiB: more than the sockets take
	done := make(chan error, n)
	for range n {
		go func() { done <- cli.Call(t.Context(), addr, &wire.Write{Len: 1 << 20, Data: make([]byte, 1<<20)}, nil) }()
	}
	<-conns
	to, err := cli.target(addr)
	if err != nil {
		t.Fatal(err)
	}
	var conn *clientConn
	waitFor(t, func() bool { // the calls spread over several connections, and the first may get few of them
		for _, conn = range to.live(classData) {
			if _, busy := conn.w.queued(); busy {
				return true
			}
		}
		return false
	})
	raw, err := conn.conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	_ = raw.Control(func(fd uintptr) {
		if ms, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT); ms != 0 || err != nil {
			t.Errorf("the kernel would end it after %d ms: %v", ms, err)
		}
	})
	waitFor(t, func() bool { owes, _ := socket.Owes(conn.conn); return !owes }) // it has all that it has capacity for
	for i := range 3 {
		conn.checkOwed(time.Now().Add(time.Duration(i) * owedMax))
	}
	select {
	case err := <-done:
		t.Errorf("the call ended with %v", err)
	default:
	}
	cli.Close()
	for range n {
		<-done
	}
}
