package nbd

import (
	"bytes"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestAThrottledWriteLandsAtOnceAndIsAcknowledgedWhenTheServerStops(t *testing.T) {
	d := newFile(t, 1<<20)
	begun := make(chan struct{})
	d.delay, d.before = time.Hour, func(command, uint64) error {
		close(begun)
		return nil
	}
	path, stop := start(t, Config{Exports: []Export{d.export("disk", nil, nil)}})
	p := open(t, path, "disk")
	var stopping sync.WaitGroup
	defer stopping.Wait()
	stopping.Go(func() {
		<-begun
		stop()
	})
	p.must(cmdTrim, 0, 0, 512)
}

func openPipe(t *testing.T, l *pipes) *peer {
	p := l.dial(t)
	p.read(18)
	p.send(uint32(3))
	p.agree("disk")
	return p
}

// I-7
func TestThrottlingLeavesNoWriteUnreadAndEndsWithTheConnection(t *testing.T) {
	const pairs = connRequestsMax + 1
	d := newFile(t, 1<<20)
	d.delay = time.Second
	var reads atomic.Int64
	d.before = func(cmd command, _ uint64) error {
		if cmd == cmdRead {
			reads.Add(1)
		}
		return nil
	}
	bubble(t, d, func(l *pipes) {
		p, began := openPipe(t, l), time.Now()
		for i := range uint64(pairs) {
			p.request(cmdRead, 0, 2*i, 0, 512)
			p.request(cmdWrite, 0, 2*i+1, 0, 512, make([]byte, 512))
		}
		if synctest.Wait(); d.writes.Load() != pairs || reads.Load() != 0 || time.Since(began) != 0 {
			t.Errorf("%d writes and %d reads after %v, want %d writes at once", d.writes.Load(), reads.Load(), time.Since(began), pairs)
		}
		p.Close()
		if synctest.Wait(); reads.Load() != pairs {
			t.Errorf("%d requests of a closed connection are still waiting", pairs-reads.Load())
		}
	})
}

func TestThrottledRequestsAreAnsweredAfterTheirDelay(t *testing.T) {
	d, want := newFile(t, 1<<20), bytes.Repeat([]byte{7}, 4096)
	d.delay = time.Second
	bubble(t, d, func(l *pipes) {
		p, began := openPipe(t, l), time.Now()
		p.must(cmdWrite, 0, 512, 4096, want)
		if got := p.must(cmdRead, 0, 512, 4096)[8:]; !bytes.Equal(got, want) || time.Since(began) != 2*time.Second {
			t.Errorf("read %.4x after %v, want %.4x after 2s", got, time.Since(began), want)
		}
	})
}
