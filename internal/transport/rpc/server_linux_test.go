//go:build !portable

package rpc

import (
	"context"
	"net"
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

// The end of a peer is known as soon as this machine has heard of it, also while what
// came before is not read yet.
func TestAConnectionStandsUntilItsPeerIsGone(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	peer, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	nc, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	srv := NewServer(testID, ServerOptions{})
	defer srv.Close()
	c := newServerConn(srv, &Peer{}, newLink(nc)) // nobody reads it
	defer c.close(nil)
	if _, err := peer.Write([]byte("a request")); err != nil || !c.Stands() {
		t.Fatalf("it does not stand, %v", err)
	}
	peer.Close()
	waitFor(t, func() bool { return !c.Stands() })
}
