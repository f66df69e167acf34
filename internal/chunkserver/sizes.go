package chunkserver

import (
	"cmp"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// sizes reports the sizes of the groups here to the masters, so that they know what a move moves.
type sizes struct {
	mu   sync.Mutex
	told ashlar.PGID // the last one reported
}

// next returns those of all sizes to report now. If there are too many for one message, they take turns.
func (s *sizes) next(all []wire.GroupSize) (out []wire.GroupSize) {
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.SortFunc(all, func(a, b wire.GroupSize) int { return cmp.Compare(a.Group, b.Group) })
	from, _ := slices.BinarySearchFunc(all, s.told+1, func(x wire.GroupSize, g ashlar.PGID) int { return cmp.Compare(x.Group, g) })
	for i := range min(len(all), wire.SizesMax) {
		out = append(out, all[(from+i)%len(all)])
		s.told = out[i].Group
	}
	return out
}

// groupSizes returns the sizes of the groups here that the catalogs know. It does not read the disks.
func (l *incarnation) groupSizes() (out []wire.GroupSize) {
	for _, t := range l.all() {
		if totals, _ := t.d.store.Totals(t.group); !totals.Partial && t.d.failed() == nil {
			// Each chunk file has a block for its header.
			out = append(out, wire.GroupSize{Group: t.group, Bytes: totals.LocalBytes + totals.Chunks*ashlar.BlockSize})
		}
	}
	return out
}
