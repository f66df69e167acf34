//go:build integration

package e2e

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	lateBlocks = 32
	// lateFor is how long it is looked whether something old appears: longer than any
	// pass is good for.
	lateFor = 4 * time.Second
)

// flood sends writes of a value to all blocks without waiting for answers: some are
// executed, some wait in the gateway, at another or in a socket.
func (s *shared) flood(p *path, value uint64) {
	s.T.Helper()
	if p.Conn == nil {
		s.Check(p.write(s.Ctx, 0, 0))
	}
	p.Conn.SetDeadline(time.Now().Add(harness.HangTimeout))
	for b := range lateBlocks {
		if _, err := p.Conn.Start(&iscsitest.Command{LUN: [8]byte{1: 1}, CDB: rw16(0x8a, b, 1), Out: blockOf(value)}); err != nil {
			return // it is being killed
		}
	}
}

// rewrite writes another value by another path, and looks that it stays.
func (s *shared) rewrite(p *path, value uint64, wake func()) {
	s.T.Helper()
	for b := range lateBlocks {
		s.Check(p.write(s.Ctx, b, value-1)) // sent again
		s.Check(p.write(s.Ctx, b, value))
	}
	wake()
	for end := time.Now().Add(lateFor); time.Now().Before(end); {
		for b := range lateBlocks {
			got, err := p.read(s.Ctx, b)
			s.Check(err)
			if got != value {
				s.T.Fatalf("block %d holds %d, which was given up before %d was written", b, got, value)
			}
		}
	}
}

// TestAGivenUpWriteNeverLands: a gateway is stopped, or killed, with writes in every
// stage of it; the initiator sends them again at once through another and writes the same
// blocks anew; then the first one wakes (I-9).
func TestAGivenUpWriteNeverLands(t *testing.T) {
	s := startShared(t, 2)
	value := uint64(1000)
	// lose loses the gateway that has the image, or the other one, with writes in it.
	lose := func(what string, owns bool, sig syscall.Signal, back func(node string)) {
		victim, survivor := s.owner()
		if !owns {
			victim, survivor = survivor, victim
		}
		value += 10
		step(t, what, func() {
			p, q := s.path(victim, "late"), s.path(survivor, "late")
			defer p.Close()
			defer q.Close()
			s.Check(q.write(s.Ctx, 0, 0))
			s.flood(p, value)
			s.signal(victim, sig)
			s.flood(p, value+1) // if it wakes it finds these in its socket
			s.rewrite(q, value+3, func() { back(victim) })
			s.AwaitRedundancy()
		})
	}
	wake := func(node string) { s.signal(node, syscall.SIGCONT) }
	for _, owns := range []bool{true, false} {
		lose(fmt.Sprintf("stopped, has the image: %v", owns), owns, syscall.SIGSTOP, wake)
		lose(fmt.Sprintf("killed, has the image: %v", owns), owns, syscall.SIGKILL, s.restart)
	}
}
