package client

import (
	"os"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

func TestAWriteToAFileThatIsOpenWithOSyncIsSynced(t *testing.T) {
	for flag, want := range map[int]bool{0: false, os.O_SYNC: true, os.O_SYNC | os.O_APPEND: true} {
		c := filetest.New()
		session := c.Client()
		var synced atomic.Bool
		session.Synced = func() { synced.Store(true) }
		f, err := openVolume(c, session).OpenFile("f", os.O_WRONLY|os.O_CREATE|flag, 0o644)
		ok(t, err)
		_, err = f.WriteString("data")
		ok(t, err)
		if synced.Load() != want {
			t.Errorf("flags %#x: synced %v, want %v", flag, !want, want)
		}
		ok(t, f.Close())
	}
}
