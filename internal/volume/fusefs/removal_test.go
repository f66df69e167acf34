package fusefs

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
)

// Who looks at something between its removal by the leader and the answer to that is
// told what it was.
func TestWhoLooksDuringARemovalIsToldWhatItTakesAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g tombstones
		stale := ashlar.E("stat", ashlar.Stale, "", nil)
		over := g.beginRemoval()
		seen := make(chan error)
		go func() {
			a, err := g.fallBack(t.Context(), 7, ashlar.Attr{}, stale)
			if err == nil && a.Inode != 7 {
				err = errors.New("it is told of another")
			}
			seen <- err
		}()
		synctest.Wait()
		g.add(&ashlar.Attr{Inode: 7})
		over()
		if err := <-seen; err != nil {
			t.Error(err)
		}
		if _, err := g.fallBack(t.Context(), 8, ashlar.Attr{}, stale); !errors.Is(err, ashlar.Stale) {
			t.Errorf("what was not here: %v", err)
		}
	})
}
