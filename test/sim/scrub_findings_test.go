package sim

import (
	"log/slog"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
)

func TestADestroyedChunkExcusesOnlyItsOwnScrubFindings(t *testing.T) {
	destroyed := func(g ashlar.PGID, index uint32) bool { return g == 17 && index == 12 }
	for name, c := range map[string]struct {
		index    uint32
		reported uint64
		passes   bool
	}{
		"the destroyed chunk": {12, 3, true},
		"another chunk":       {13, 3, false},
		"an unlogged block":   {12, 4, false},
	} {
		findings := &scrubFindings{active: true}
		log := slog.New(scrubLog{slog.DiscardHandler, findings}).With("of", "n1")
		log.Debug("a scrub has found damaged blocks", "chunk", chunkstore.Key{Group: 17, Layer: 0xac, Index: c.index}.String(), "blocks", uint64(3))
		if err := findings.check(c.reported, destroyed, func(g ashlar.PGID) bool { return g == 17 }); (err == nil) != c.passes {
			t.Errorf("%s: the check returns %v", name, err)
		}
	}
}
