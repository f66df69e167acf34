package rpc

import (
	"context"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// roles returns how often readers have begun and ended serving a request.
func (f *fixture) roles() (n uint64) {
	f.srv.mu.Lock()
	defer f.srv.mu.Unlock()
	for _, c := range f.srv.conns {
		n += c.role.Load()
	}
	return n
}

// One request waits for another that comes later by the same connection: whoever reads
// it is not the one that serves the first.
func TestAReaderThatServesIsRelieved(t *testing.T) {
	t.Run("when nothing else was received", func(t *testing.T) { testRelieved(t, nil) })
	t.Run("of what is short mostly", func(t *testing.T) { testRelieved(t, func(wire.Message) bool { return true }) })
}

func testRelieved(t *testing.T, short func(wire.Message) bool) {
	f := &fixture{gate: make(chan struct{})}
	f.srv = NewServer(testID, ServerOptions{})
	second := make(chan struct{})
	f.srv.Handle(kind[*wire.GetAttr](), func(ctx context.Context, r *Request) (wire.Message, error) {
		ino := r.Msg.(*wire.GetAttr).Inode
		switch ino {
		case 1:
			select {
			case <-second:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		case 2:
			close(second)
		}
		return &wire.Entry{Attr: ashlar.Attr{Inode: ino, Type: ashlar.TypeFile}}, nil
	})
	f.srv.HandleHere(kind[*wire.GetAttr](), short)
	f.listen(t, "127.0.0.1:0")
	f.cli = NewClient(testID, ClientOptions{})
	t.Cleanup(func() { f.cli.Close(); f.srv.Close() })
	get := func(ino ashlar.Inode) error {
		var e wire.Entry
		err := f.cli.Call(t.Context(), f.addr, &wire.GetAttr{Inode: ino}, &e)
		if err == nil && e.Attr.Inode != ino {
			t.Errorf("asked for %d, got %d", ino, e.Attr.Inode)
		}
		return err
	}
	// Only the first request is sure to be served by the reader: a later one may have had to wait.
	first := make(chan error, 1)
	go func() { first <- get(1) }()
	waitFor(t, func() bool { return f.roles() > 0 })
	if err := get(2); err != nil {
		t.Fatal(err)
	}
	if err := <-first; err != nil {
		t.Fatal(err)
	}
	for range 100 { // whoever reads now goes on
		if err := get(3); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAReaderThatKeepsOthersWaitingHandsOver(t *testing.T) {
	var w crowd
	count := func(n int, waited bool) (served int) {
		for range n {
			if w.met(waited) {
				served++
			}
		}
		return served
	}
	if n := count(100, true); n != 100 {
		t.Errorf("%d of 100 requests that came one by one were served by the reader", n)
	}
	if n := count(10000, false); n == 0 || n > 20 {
		t.Errorf("%d of 10000 requests that were there already were served by the reader", n)
	}
	if n := count(crowdMax+100, true); n < 99 {
		t.Errorf("%d requests were served by the reader after a crowd has gone", n)
	}
}

func TestRequestsThatLastAreNotTakenForShort(t *testing.T) {
	var l lasting
	if !l.short() {
		t.Error("not short before any was served")
	}
	l = lasting(relievedLast)
	n := 0
	for ; !l.short() && n < 1000; n++ {
	}
	if n < 20 || n == 1000 {
		t.Errorf("tried again after %d requests", n)
	}
	for range 100 {
		l.learn(shortMax / 2)
	}
	if l.learn(3 * shortMax); !l.short() {
		t.Error("one that lasted is taken for all")
	}
}

// Who answers later may do so before the handler has returned, or after.
func TestAHandlerLeavesTheAnswerToOthers(t *testing.T) {
	f := &fixture{gate: make(chan struct{})}
	f.srv = NewServer(testID, ServerOptions{})
	later := make(chan *Request, 1)
	f.srv.Handle(kind[*wire.GetAttr](), func(_ context.Context, r *Request) (wire.Message, error) {
		if r.Msg.(*wire.GetAttr).Inode == 1 {
			r.Answer(&wire.Entry{Attr: ashlar.Attr{Inode: 1, Type: ashlar.TypeFile}}, nil)
		} else {
			later <- r
		}
		return nil, ErrLater
	})
	f.srv.HandleHere(kind[*wire.GetAttr](), nil)
	f.listen(t, "127.0.0.1:0")
	f.cli = NewClient(testID, ClientOptions{})
	t.Cleanup(func() { f.cli.Close(); f.srv.Close() })
	var e wire.Entry
	if err := f.cli.Call(t.Context(), f.addr, &wire.GetAttr{Inode: 1}, &e); err != nil || e.Attr.Inode != 1 {
		t.Fatalf("answered before: %d, %v", e.Attr.Inode, err)
	}
	answered := make(chan error, 1)
	go func() { answered <- f.cli.Call(t.Context(), f.addr, &wire.GetAttr{Inode: 2}, &e) }()
	r := <-later
	if err := f.cli.Call(t.Context(), f.addr, &wire.GetAttr{Inode: 1}, new(wire.Entry)); err != nil { // it reads on
		t.Fatal(err)
	}
	r.Answer(&wire.Entry{Attr: ashlar.Attr{Inode: 2, Type: ashlar.TypeFile}}, nil)
	if err := <-answered; err != nil || e.Attr.Inode != 2 {
		t.Fatalf("answered after: %d, %v", e.Attr.Inode, err)
	}
}
