package rpc

import (
	"context"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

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
