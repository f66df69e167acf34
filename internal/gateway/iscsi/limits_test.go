package iscsi_test

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// pipes is a network in memory, which virtual time and fuzzing can do with.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}

func (p *pipes) Addr() net.Addr { return &net.UnixAddr{} }

func (p *pipes) dial() *iscsitest.Conn { return p.dialFrom("192.0.2.1") }

// dialFrom is dial from a host of its own.
func (p *pipes) dialFrom(host string) *iscsitest.Conn {
	a, b := net.Pipe()
	p.conns <- &pipe{b, &net.TCPAddr{IP: net.ParseIP(host), Port: 4711}}
	return iscsitest.New(a)
}

// pipe is an end of a connection that comes from somewhere.
type pipe struct {
	net.Conn
	from net.Addr
}

func (p *pipe) RemoteAddr() net.Addr { return p.from }

// inMemory starts a target on such a network; stop ends it.
func inMemory(t testing.TB, d iscsi.Directory, o iscsi.Options) (p *pipes, stop func()) {
	t.Helper()
	p = &pipes{conns: make(chan net.Conn), closed: make(chan struct{})}
	o.Log = slog.New(slog.DiscardHandler)
	s := iscsi.NewServer(d, o)
	ctx, ended := t.Context(), make(chan error, 1)
	go func() { ended <- s.Serve(ctx, p) }()
	return p, func() {
		s.Close()
		<-ended
	}
}

// A connection that does not log in, or only bit by bit, is closed in time.
func TestSlowLoginsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, stop := inMemory(t, newDirectory(t), iscsi.Options{LoginTimeout: 10 * time.Second})
		defer stop()
		start := time.Now()
		silent, slow := p.dial(), p.dial()
		var drip sync.WaitGroup
		defer drip.Wait()
		drip.Go(func() {
			t := time.NewTicker(time.Second)
			defer t.Stop()
			for {
				if _, err := slow.Net().Write([]byte{0x43}); err != nil {
					return
				}
				<-t.C
			}
		})
		for _, c := range []*iscsitest.Conn{silent, slow} {
			if _, err := c.Receive(); !errors.Is(err, io.EOF) {
				t.Fatal(err)
			}
			if d := time.Since(start); d != 10*time.Second {
				t.Fatalf("closed after %v", d)
			}
		}
	})
}

// Discovery lasts a minute at most: it needs no account and must not pile up.
func TestDiscoveryEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, stop := inMemory(t, newDirectory(t), iscsi.Options{})
		defer stop()
		c := p.dial()
		c.SetDeadline(time.Time{})
		if err := c.Login(iscsitest.Options{}); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		if _, err := c.Receive(); !errors.Is(err, io.EOF) || time.Since(start) != time.Minute {
			t.Fatalf("%v after %v", err, time.Since(start))
		}
	})
}

// RFC 7143 §11.19: an idle initiator gets a ping, and its connection is closed if it does not reply.
func TestSilentInitiatorsAreAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, stop := inMemory(t, newDirectory(t), iscsi.Options{PingEvery: 5 * time.Second, SilentMax: 15 * time.Second})
		defer stop()
		c := p.dial()
		c.SetDeadline(time.Time{})
		if err := c.Login(iscsitest.Options{Target: target}); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		for range 3 {
			ping, err := c.Receive()
			if err != nil || ping.Opcode() != pdu.NopIn || ping.Get(pdu.TransferTag) == pdu.NoTag || ping.Get(pdu.TaskTag) != pdu.NoTag {
				t.Fatalf("%v, %v", ping, err)
			}
			if _, err := c.Handle(ping); err != nil { // answers it
				t.Fatal(err)
			}
		}
		if d := time.Since(start); d < 15*time.Second || d > 17*time.Second {
			t.Fatalf("three pings in %v", d)
		}
		start = time.Now()
		if _, err := c.Receive(); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Receive(); !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
		if d := time.Since(start); d < 15*time.Second || d > 16*time.Second {
			t.Fatalf("closed after %v", d)
		}
	})
}

// A target may have tgt's nop_interval and nop_count: how long an initiator that answers
// no ping is kept.
func TestATargetSaysHowLongAnInitiatorMayBeSilent(t *testing.T) {
	for _, c := range []struct {
		interval, count string
		pings           []int // when there is one, in seconds
		end             int
	}{
		{"", "", []int{5}, 15},
		{"2", "3", []int{2, 4, 6}, 8},
		{"30", "2", []int{5, 30, 60}, 90},
		{"10", "0", []int{5, 10}, 20},
		{"10", "", []int{5, 10}, 20},
	} {
		t.Run(c.interval+" "+c.count, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDirectory(t)
				d.access.Offers = map[string]string{"nop_interval": c.interval, "nop_count": c.count}
				p, stop := inMemory(t, d, iscsi.Options{PingEvery: 5 * time.Second, SilentMax: 15 * time.Second})
				defer stop()
				conn := p.dial()
				conn.SetDeadline(time.Time{})
				if err := conn.Login(iscsitest.Options{Target: target}); err != nil {
					t.Fatal(err)
				}
				answered := time.Now()
				at := func() int { return int(time.Since(answered) / time.Second) }
				ping, err := conn.Receive()
				if err != nil {
					t.Fatal(err)
				}
				answered = time.Now()
				if _, err := conn.Handle(ping); err != nil { // it begins anew with the answer
					t.Fatal(err)
				}
				for _, want := range c.pings {
					if ping, err := conn.Receive(); err != nil || ping.Opcode() != pdu.NopIn || at() != want {
						t.Fatalf("%v, %v after %d s, want a ping after %d", ping, err, at(), want)
					}
				}
				if p, err := conn.Receive(); !errors.Is(err, io.EOF) || at() != c.end {
					t.Errorf("%v, %v after %d s, want the end after %d", p, err, at(), c.end)
				}
			})
		})
	}
}

// With a nop_interval of 0 no initiator is ever asked, and none closed for being silent.
func TestATargetNeedNotSendPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDirectory(t)
		d.access.Offers = map[string]string{"nop_interval": "0", "nop_count": "7"}
		p, stop := inMemory(t, d, iscsi.Options{PingEvery: 5 * time.Second, SilentMax: 15 * time.Second})
		defer stop()
		conn := p.dial()
		conn.SetDeadline(time.Time{})
		if err := conn.Login(iscsitest.Options{Target: target}); err != nil {
			t.Fatal(err)
		}
		conn.SetDeadline(time.Now().Add(time.Hour))
		if p, err := conn.Receive(); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%v, %v", p, err)
		}
	})
}

// Half-open connections keep nobody out.
func TestHalfOpenConnectionsKeepNobodyOut(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{LoginsMax: 4})
	for range 20 {
		connect(t, addr)
	}
	dial(t, addr, iscsitest.Options{})
}

// There is no memory for more: the initiator is told to come again (SAM-5 §5.3.1).
func TestMemoryIsLimited(t *testing.T) {
	d := newDirectory(t)
	g := hold(d, "write")
	_, addr := serve(t, d, iscsi.Options{MemoryMax: 12 << 20})
	c := dial(t, addr, iscsitest.Options{})
	for i := range 3 {
		if _, err := c.Start(write(uint32(i*2048), make([]byte, 1<<20))); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 { // they wait in the device once their data has come
		for len(g.arrived) == 0 {
			p, err := c.Receive()
			if err != nil {
				t.Fatal(err)
			}
			if _, err := c.Handle(p); err != nil {
				t.Fatal(err)
			}
			if p.Opcode() == pdu.R2T {
				break
			}
		}
	}
	if r := do(t, c, write(0, make([]byte, 1<<20))); r.Status != 0x28 {
		t.Fatalf("%+v", r)
	}
	close(g.open)
	for range 3 {
		if r, err := c.Wait(); err != nil || r.Status != 0 {
			t.Fatalf("%+v, %v", r, err)
		}
	}
}

// Whatever an initiator sends, before and after its login, the target lives on.
func FuzzConnection(f *testing.F) {
	login := &iscsitest.PDU{Data: []byte(names)}
	login.Header[0], login.Header[1] = 0x43, 0x87
	login.SetDataLen(len(login.Data))
	f.Add(false, append(login.Header[:], append([]byte(names), 0, 0, 0)...))
	for _, op := range []byte{0, 1, 2, 4, 5, 6, 0x10, 0x41, 0x42} {
		h := pdu.Header{0: op, 1: 0xa1, 9: 1, 32: 0x2a, 40: 8}
		h.Set(pdu.ExpectedLength, 4096)
		h.SetDataLen(4)
		f.Add(true, append(h[:], 1, 2, 3, 4))
	}
	d := newDirectory(f)
	p, stop := inMemory(f, d, iscsi.Options{MaxConnections: 2, ErrorRecoveryLevel: 2, MemoryMax: 64 << 20, PingEvery: time.Hour, SilentMax: time.Hour})
	f.Cleanup(stop)
	f.Fuzz(func(t *testing.T, in bool, data []byte) {
		c := p.dial()
		defer c.Close()
		if in {
			if err := c.Login(iscsitest.Options{Target: target, Offer: offer("ErrorRecoveryLevel", "2")}); err != nil {
				t.Fatal(err)
			}
		}
		go func() { _, _ = io.Copy(io.Discard, c.Net()) }()
		if _, err := c.Net().Write(data); err != nil && !errors.Is(err, io.ErrClosedPipe) {
			t.Fatal(err) // it was not read in time
		}
		_ = c.Close()
		again := p.dial()
		defer again.Close()
		if err := again.Login(iscsitest.Options{Target: target}); err != nil {
			t.Fatal(err)
		}
		if r, err := again.Do(read(0, 1)); err != nil {
			t.Fatalf("%+v, %v", r, err)
		}
	})
}
