package tier

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
)

func TestAFullDiskRefusesWritesOnlyIfNoPrimaryFreesSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var throttle Throttle
		throttle.init(clocktest.Bubble)
		want := func(when string, waits bool) {
			t.Helper()
			if got := throttle.FreesSpace(true); got != waits {
				t.Errorf("%s: the write waits: %v", when, got)
			}
		}
		want("before any primary could notice the full disk", true)
		<-time.After(releaseWindow)
		want("without a release", false)
		throttle.NoteRelease()
		want("after a release", true)
		<-time.After(releaseWindow)
		want("long after a release", false)
		throttle.SetSpace(Space{Total: 1000, Retired: 900})
		want("while retired shards stay", false)
		throttle.SetSpace(Space{Total: 1000, Retired: 800})
		want("after a removal of retired shards", true)
		<-time.After(releaseWindow)
		throttle.setWork(false, true)
		if throttle.FreesSpace(false) || throttle.isShort() {
			t.Error("a pool without a tier waits for the encoding")
		}
		want("while chunks can be encoded", true)
		if !throttle.isShort() {
			t.Error("the write waits for chunks that are not encoded before they are idle")
		}
		throttle.setWork(false, false)
		<-time.After(2 * fullMemory)
		want("when the disk fills again", true)
	})
}
