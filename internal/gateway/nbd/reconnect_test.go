package nbd

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/object"
)

func TestAResentFlushFailsLikeTheFirst(t *testing.T) {
	d := newFile(t, 1<<20)
	var reported atomic.Bool
	d.before = func(command, uint64) error {
		if reported.Swap(true) {
			return nil
		}
		return ashlar.E("sync", ashlar.IO, "", object.ErrUnsyncedLost)
	}
	path, _ := start(t, Config{Exports: []Export{d.export("disk", new(atomic.Int64), new(atomic.Int64))}})
	failsOnce := func(p *peer) *peer {
		t.Helper()
		if code, _ := p.do(cmdFlush, 0, 0, 0); code != errIO {
			t.Errorf("the first flush returns %d", code)
		}
		p.must(cmdFlush, 0, 0, 0)
		return p
	}
	idle := open(t, path, "disk")
	failsOnce(open(t, path, "disk")) // a client that has not written cannot use up the report
	again := failsOnce(open(t, path, "disk"))
	again.must(cmdTrim, 0, 0, 512)
	again.must(cmdFlush, 0, 0, 0)
	failsOnce(idle)
	open(t, path, "disk").must(cmdFlush, 0, 0, 0)
}

func TestAResentWriteWaitsForItsFirstCopy(t *testing.T) {
	d := newFile(t, 1<<20)
	synctest.Test(t, func(t *testing.T) {
		var begun atomic.Int64
		proceed, results, b := make(chan struct{}), make(chan error), &bytewise{Device: d}
		d.before = func(command, uint64) error {
			begun.Add(1)
			<-proceed
			return nil
		}
		for range 2 {
			go func() { results <- b.WriteAt(context.Background(), make([]byte, 512), 0, false) }()
		}
		if synctest.Wait(); begun.Load() != 1 {
			t.Errorf("%d copies are in progress", begun.Load())
		}
		close(proceed)
		for range 2 {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
	})
}

// Guests ignore the error of a discard.
func TestADiscardWithFUALeavesTheReportOfALossToTheNextFlush(t *testing.T) {
	d := newFile(t, 1<<20)
	var reported atomic.Bool
	d.before = func(c command, _ uint64) error {
		if c != cmdFlush || reported.Swap(true) {
			return nil
		}
		return ashlar.E("sync", ashlar.IO, "", object.ErrUnsyncedLost)
	}
	path, _ := start(t, Config{Exports: []Export{d.export("disk", new(atomic.Int64), new(atomic.Int64))}})
	p := open(t, path, "disk")
	p.must(cmdTrim, cmdFlagFUA, 0, 4096)
	path, _ = start(t, Config{Exports: []Export{d.export("disk", nil, nil)}}) // the server restarts
	p = open(t, path, "disk")
	if code, _ := p.do(cmdFlush, 0, 0, 0); code != errIO {
		t.Errorf("the first flush returns %d, want EIO", code)
	}
	p.must(cmdFlush, 0, 0, 0)
}
