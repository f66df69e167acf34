package fusefs

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestHoldsEndWhenTheirThreadNoLongerWaitsForItsWalk(t *testing.T) {
	const thread = 0 // not in /proc
	for name, end := range map[string]func(*again, *walk){
		"idle":      func(_ *again, w *walk) { w.pending.Add(-1) },
		"busy":      func(_ *again, w *walk) { w.requests.Add(againRequests + 1) },
		"next walk": func(g *again, _ *walk) { g.note(thread) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var g again
				g.note(thread)
				w := g.walkOf(thread)
				w.pending.Add(1)
				for range 2 {
					g.countLink(7, "target", 1)
				}
				g.countLink(7, "target", -1) // another walk has ended
				g.releaseLater(w, func() { g.countLink(7, "target", -1) })
				<-time.After(time.Minute)
				if _, held := g.link(7); !held {
					t.Error("the link was released during a request")
				}
				end(&g, w)
				<-time.After(againFor + againTick)
				if _, held := g.link(7); held || g.any.Load() {
					t.Error("the walk has not ended")
				}
			})
		})
	}
}
