package chunkstore

import (
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// merged is the generation of a layer that was merged into another. It stays as a
// tombstone when the layer is deleted. A client that still names the layer is then refused and
// asks where the data is now (I-10). Without the tombstone the layer would look empty.
const merged = wire.GenerationMerged

// tombstone is a merged layer, and when this process learned of it. The age therefore starts
// again at each opening of the disk, which only keeps a tombstone longer.
type tombstone struct {
	layer ashlar.LayerID
	since clock.Time
}

// ExpireTombstones forgets those tombstones of a group that are at least age old, except for the
// newest keep. It returns how many tombstones are left. Nothing else forgets one.
func (d *Disk) ExpireTombstones(g ashlar.PGID, keep int, age time.Duration) (left int) {
	s, now := d.groups, d.clk.Now()
	s.order.Lock()
	defer s.order.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	list := s.merged[g]
	for len(list) > keep && now.Sub(list[0].since) >= age {
		delete(s.gens[g], list[0].layer)
		s.reindex(g, list[0].layer)
		list = list[1:]
		s.merged[g] = list
	}
	return len(list)
}
