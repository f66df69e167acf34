package rpc

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAStartedCallEndsOnce(t *testing.T) {
	f := newFixture(t, false)
	read := &wire.Read{Off: 7, Len: 4096}
	if f.cli.Start(f.addr, read, new(wire.ReadReply), nil) != nil {
		t.Fatal("begun without a connection")
	}
	if err := f.cli.Call(t.Context(), f.addr, read, new(wire.ReadReply)); err != nil {
		t.Fatal(err)
	}
	answers := make(chan error, 1)
	var r wire.ReadReply
	if f.cli.Start(f.addr, read, &r, func(err error) { answers <- err }) == nil {
		t.Fatal("not begun on a connection that is there")
	}
	if err := <-answers; err != nil || len(r.Data) != 4096 || r.Data[1] != 8 {
		t.Fatalf("answer of %d bytes, %v", len(r.Data), err)
	}

	var ended atomic.Int32
	s := f.cli.Start(f.addr, new(wire.Sync), nil, func(error) { ended.Add(1) })
	if s == nil || !s.Cancel() || s.Cancel() {
		t.Fatal("a call that is not answered can be given up, once")
	}
	lost := make(chan error, 1)
	if f.cli.Start(f.addr, new(wire.Sync), nil, func(err error) { lost <- err }) == nil {
		t.Fatal("not begun after one was given up")
	}
	f.cli.Close()
	if err := <-lost; !errors.Is(err, ashlar.Unreachable) {
		t.Errorf("connection lost: %v", err)
	}
	close(f.gate)
	if n := ended.Load(); n != 0 {
		t.Errorf("a call that was given up ended %d times", n)
	}
}
