package rpc

import (
	"context"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestSmallRequestsShareAConnectionWithoutLargeOnes(t *testing.T) {
	f := newFixture(t, false)
	release := make(chan struct{})
	f.setHandler(kind[*wire.Read](), func(context.Context, *Request) (wire.Message, error) {
		<-release
		return nil, nil
	})
	to := must(f.cli.target(f.addr))
	for slot := range classWidth[classData] {
		to.mu.Lock()
		d := to.dial(classData, slot)
		to.mu.Unlock()
		if <-d.done; d.err != nil {
			t.Fatal(d.err)
		}
	}
	var calls []*Pending
	read := func(n uint32) *clientConn {
		p := f.cli.Begin(f.addr, &wire.Read{Len: n}, nil)
		calls = append(calls, p)
		return p.conn
	}
	large := read(1 << 20)
	for i := range sharedMax {
		if read(4096) == large {
			t.Errorf("small read %d waits behind the large one", i)
		}
	}
	if read(4096) != large {
		t.Errorf("more than %d small reads share a connection, although the other has only one call", sharedMax)
	}
	close(release)
	if err := calls[1].Wait(t.Context()); err != nil {
		t.Error(err)
	}
	calls = slices.Delete(calls, 1, 2)
	if read(4096) == large {
		t.Error("a small read shares the connection of the large read, although the other connection is below its limit")
	}
	for _, p := range calls {
		if err := p.Wait(t.Context()); err != nil {
			t.Error(err)
		}
	}
}
