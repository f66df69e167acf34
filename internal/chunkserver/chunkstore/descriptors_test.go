package chunkstore

import (
	"testing"
	"testing/synctest"
)

func TestTheOpenDisksShareAPoolOfDescriptors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Config{Descriptors: NewDescriptorPool(12)}
		x := openTraced(t, c)
		wantOpen := func(writes uint32, want int) {
			t.Helper()
			for i := range writes {
				put(t, x.Disk, Key{1, 5, i}, "x")
			}
			if synctest.Wait(); len(x.handles.m) != want {
				t.Errorf("%d chunks are open, want %d", len(x.handles.m), want)
			}
		}
		wantOpen(14, 12)
		other := openTraced(t, c)
		wantOpen(0, 6)
		must(t, other.Close())
		wantOpen(14, 12)
	})
}
