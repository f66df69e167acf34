package clocktest

import (
	"sync"
	"testing"
	"testing/synctest"
)

func TestDueTimersRunAtOnceUnderTheRaceDetector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := Bubble.Now()
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				fired := make(chan struct{})
				for range 5000 {
					Bubble.AfterFunc(0, func() { fired <- struct{}{} })
					<-fired
				}
			})
		}
		if all.Wait(); Bubble.Now() != began {
			t.Errorf("the timers took %v", Bubble.Now().Sub(began))
		}
	})
}
