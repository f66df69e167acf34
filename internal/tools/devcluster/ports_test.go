package devcluster

import (
	"errors"
	"net"
	"sync"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// Whoever waits for a node to listen must not take its port meanwhile.
func TestLookingForANodeIsNotInItsWay(t *testing.T) {
	kept := ports{}
	defer kept.release()
	addrs, err := kept.choose(1, 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	addr, done := addrs[0], make(chan struct{})
	var look sync.WaitGroup
	look.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
				listens(addr)
			}
		}
	})
	for range 2000 {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Error(err)
			break
		}
		if !listens(addr) {
			t.Error("a node that listens is not seen")
		}
		l.Close()
	}
	close(done)
	look.Wait()
	if listens(addr) {
		t.Error("a node is seen where none is")
	}
}

func TestNobodyElseGetsThePortOfANodeThatIsDown(t *testing.T) {
	r := newRig(t)
	stop := r.up(Options{Nodes: 1})
	s, err := Load(r.Dir)
	r.must(err)
	r.must(r.Kill(r.ctx, "n1"))
	if _, err := socket.Reserve(s.Nodes[0].Addr, false); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("reserved by somebody else: %v", err)
	}
	r.must(r.Start(r.ctx, "n1"))
	r.must(stop())
}
