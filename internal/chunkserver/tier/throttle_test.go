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
		throttle.init(clocktest.Bubble, nil)
		want := func(when string, waits bool) {
			t.Helper()
			if got := throttle.FreesSpace(); got != waits {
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
		throttle.setWork(false, true)
		want("while chunks can be encoded", true)
		throttle.setWork(false, false)
		<-time.After(2 * fullMemory)
		want("when the disk fills again", true)
	})
}
