package rpc

import (
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAQuickAnswersDeclinesOrAnswersLater(t *testing.T) {
	f := &fixture{gate: make(chan struct{})}
	f.srv = NewServer(testID, ServerOptions{})
	f.handle()
	later := make(chan *Request, 1)
	f.srv.HandleQuick(kind[*wire.GetAttr](), func(r *Request, _ bool) (wire.Message, error, Outcome) {
		switch ino := r.Msg.(*wire.GetAttr).Inode; ino {
		case 1:
			return &wire.Entry{Attr: ashlar.Attr{Inode: 100, Type: ashlar.TypeFile}}, nil, Answered
		case 2:
			return nil, ashlar.E("stat", ashlar.NotExist, "", nil), Answered
		case 3:
			later <- r
			return nil, nil, Later
		}
		return nil, nil, Declined
	})
	f.listen(t, "127.0.0.1:0")
	f.cli = NewClient(testID, ClientOptions{})
	t.Cleanup(func() { f.cli.Close(); f.srv.Close() })
	get := func(ino ashlar.Inode) (ashlar.Inode, error) {
		var e wire.Entry
		err := f.cli.Call(t.Context(), f.addr, &wire.GetAttr{Inode: ino}, &e)
		return e.Attr.Inode, err
	}
	if got, err := get(1); err != nil || got != 100 {
		t.Fatalf("answered at once: %d, %v", got, err)
	}
	if _, err := get(2); ashlar.KindOf(err) != ashlar.NotExist {
		t.Fatalf("refused at once: %v", err)
	}
	if got, err := get(9); err != nil || got != 9 || f.runs.Load() != 1 {
		t.Fatalf("declined: %d, %v after %d handlers", got, err, f.runs.Load())
	}
	answered := make(chan error, 1)
	go func() {
		_, err := get(3)
		answered <- err
	}()
	r := <-later
	if _, err := get(1); err != nil { // the connection is read on meanwhile
		t.Fatal(err)
	}
	r.Answer(&wire.Entry{Attr: ashlar.Attr{Inode: 3}}, nil)
	if err := <-answered; err != nil {
		t.Fatalf("answered later: %v", err)
	}
}

func TestARequestAnsweredAfterItsConnectionIsGoneIsDropped(t *testing.T) {
	f := &fixture{gate: make(chan struct{})}
	f.srv = NewServer(testID, ServerOptions{})
	f.handle()
	later := make(chan *Request, 1)
	f.srv.HandleQuick(kind[*wire.GetAttr](), func(r *Request, _ bool) (wire.Message, error, Outcome) {
		later <- r
		return nil, nil, Later
	})
	f.listen(t, "127.0.0.1:0")
	f.cli = NewClient(testID, ClientOptions{})
	answered := make(chan error, 1)
	go func() {
		answered <- f.cli.Call(t.Context(), f.addr, &wire.GetAttr{Inode: 1}, new(wire.Entry))
	}()
	r := <-later
	f.cli.Close()
	f.srv.Close() // does not wait for it
	if err := <-answered; err == nil {
		t.Fatal("answered by nobody")
	}
	r.Answer(nil, nil)
}

func TestTrySendSendsOnlyOnAConnectionThatIsThere(t *testing.T) {
	f := newFixture(t, false)
	m := &wire.Raft{From: 1, To: 2, Data: []byte("x")}
	if f.cli.TrySend(f.addr, m) {
		t.Fatal("sent without a connection")
	}
	if err := f.cli.Send(t.Context(), f.addr, m); err != nil {
		t.Fatal(err)
	}
	if !f.cli.TrySend(f.addr, m) {
		t.Fatal("not sent on a connection that is idle")
	}
	waitFor(t, func() bool { return f.runs.Load() == 2 })
}

func TestAnswersThatAreFoundAtOnceAllArrive(t *testing.T) {
	f := &fixture{gate: make(chan struct{})}
	f.srv = NewServer(testID, ServerOptions{})
	f.handle()
	f.srv.HandleQuick(kind[*wire.Read](), func(r *Request, _ bool) (wire.Message, error, Outcome) {
		m := r.Msg.(*wire.Read)
		if m.Off%3 == 0 { // among those that are not
			return nil, nil, Declined
		}
		b := r.BufferNow(int(m.Len))
		if b == nil {
			return nil, nil, Declined
		}
		for i := range b {
			b[i] = byte(m.Off) + byte(i)
		}
		return &wire.ReadReply{Sums: []uint32{m.Off}, Data: b}, nil, Answered
	})
	f.listen(t, "127.0.0.1:0")
	f.cli = NewClient(testID, ClientOptions{})
	t.Cleanup(func() { f.cli.Close(); f.srv.Close() })
	var wg sync.WaitGroup
	for k := range uint32(64) {
		wg.Go(func() {
			for i := range uint32(50) {
				// More than a socket takes at once, now and then.
				m := &wire.Read{Off: k*50 + i, Len: 100 << (i % 14)}
				var r wire.ReadReply
				if err := f.cli.Call(t.Context(), f.addr, m, &r); err != nil {
					t.Error(err)
					return
				}
				if len(r.Sums) != 1 || r.Sums[0] != m.Off || len(r.Data) != int(m.Len) || r.Data[m.Len-1] != byte(m.Off)+byte(m.Len-1) {
					t.Errorf("answer to %+v: %d bytes, sums %v", m, len(r.Data), r.Sums)
					return
				}
			}
		})
	}
	wg.Wait()
}

// silent is a clock by which a server never gives signs of life, with which answers would leave.
type silent struct{ clock.Clock }

func (c silent) NewTicker(time.Duration) clock.Ticker { return c.Clock.NewTicker(time.Hour) }

// An answer that waits to leave with the next one leaves by itself if that is not worked on yet,
// because the server has too much of this client in hand.
func TestAnAnswerDoesNotWaitForRoomForTheNextRequest(t *testing.T) {
	f := &fixture{gate: make(chan struct{})}
	f.srv = NewServer(testID, ServerOptions{Clock: silent{clock.Real}})
	t.Cleanup(f.srv.Close)
	f.handle()
	f.srv.HandleQuick(kind[*wire.Read](), func(*Request, bool) (wire.Message, error, Outcome) {
		return &wire.ReadReply{Sums: []uint32{7}}, nil, Answered
	})
	f.listen(t, "127.0.0.1:0")
	nc, err := net.Dial("tcp", f.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	l := newLink(nc)
	if _, err := connect(l, new(testID.withKeyRing()), classControl); err != nil {
		t.Fatal(err)
	}
	var b []byte
	add := func(id uint64, m wire.Message) {
		q, err := newFrame(header{id: id}, m)
		if err != nil {
			t.Fatal(err)
		}
		b = append(b, q.head...)
	}
	for id := range uint64(InflightMax - 1) {
		add(id+2, new(wire.Sync)) // waits for the gate
	}
	if _, err := l.Write(b); err != nil {
		t.Fatal(err)
	}
	waitFor(t, func() bool { return f.runs.Load() == InflightMax-1 })
	b = nil
	add(1, &wire.Read{Len: 1})
	add(InflightMax+1, new(wire.Sync))
	if _, err := l.Write(b); err != nil {
		t.Fatal(err)
	}
	if err := nc.SetReadDeadline(time.Now().Add(20 * time.Second)); err != nil {
		t.Fatal(err)
	}
	for h := (header{}); h.id != 1; {
		hb := make([]byte, wire.HeaderSize)
		if _, err := io.ReadFull(l, hb); err != nil {
			t.Fatal(err)
		}
		if err := h.parse(hb); err != nil {
			t.Fatal(err)
		}
		if _, err := io.CopyN(io.Discard, l, int64(h.body)+int64(h.payload)); err != nil {
			t.Fatal(err)
		}
	}
	close(f.gate)
}
