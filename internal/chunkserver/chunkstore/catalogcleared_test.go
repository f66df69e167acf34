package chunkstore

import "testing"

func TestADurableOverwriteAppendsToTheCatalogOnce(t *testing.T) {
	x := newCataloged(t)
	x.d.EnableDigests()
	x.write(0, block, 3)
	const writes = 2 * clearedMax
	before := x.d.table.catalogFrame()
	for range writes {
		x.write(0, block, 3)
	}
	if got := x.d.table.catalogFrame() - before; got != writes {
		t.Errorf("%d writes made %d appends", writes, got)
	}
}

// I-15
func TestAKillRevivesNoDigestWhenTheRingHasFilled(t *testing.T) {
	for _, chunks := range []uint32{clearedMax, clearedMax + 1, clearedMax + 2} {
		x := newCataloged(t)
		x.d.EnableDigests()
		for x.key.Index = range chunks + 1 {
			x.write(0, block, 3)
		}
		for x.key.Index = range chunks {
			must(t, x.d.Write(x.key, &Write{Len: block, Zero: true, ChunkSize: catalogedSize, Epoch: 3}))
		}
		must(t, x.d.Abandon())
		x.open()
		for x.key.Index = range chunks + 1 {
			digests := x.d.ContentDigests(x.key)
			if kept := len(digests) > 0 && digests[0].Off == 0; kept != (x.key.Index == chunks) {
				t.Fatalf("after overwrites of %d chunks, chunk %d has the digests %v", chunks, x.key.Index, digests)
			}
		}
	}
}
