package fusefs

import (
	"testing"
	"testing/synctest"
	"time"
)

// While an answer waits nobody reads what the kernel asks meanwhile; the watch has
// somebody else do it, once, and also after a long time without any request.
func TestSomebodyElseReadsWhileAnAnswerWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := turn{wake: make(chan struct{}, 1)}
		ended := make(chan struct{})
		others := 0
		go r.watch(ended, func() { others++ })
		for range 3 {
			time.Sleep(time.Minute) //nolint:forbidigo // in the bubble: the watch sleeps, too
			before := others
			for range 100 { // quick answers
				n := r.begin()
				time.Sleep(stuckAfter / 4) //nolint:forbidigo // in the bubble
				if !r.end(n) {
					t.Fatal("an answer that was quick was taken for waiting")
				}
			}
			if others != before {
				t.Errorf("%d others read beside who does", others-before)
			}
			n := r.begin()
			time.Sleep(2 * stuckAfter) //nolint:forbidigo // in the bubble
			synctest.Wait()
			if others != before+1 {
				t.Errorf("%d others read while an answer waits", others-before)
			}
			time.Sleep(time.Second) //nolint:forbidigo // in the bubble
			if r.end(n) || others != before+1 {
				t.Errorf("who waited reads again, beside %d others", others-before)
			}
		}
		close(ended)
	})
}
