package nbd

import (
	"sync"
	"testing"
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
