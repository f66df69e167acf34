package groupsim

import (
	"fmt"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// tier is the cold tier. It has the blocks of each stripe by their position.
type tier struct {
	stripes map[string]map[uint64][]byte
	created int
	// down says that too many shards are unreachable.
	down bool
}

func (t *tier) ReadStripe(stripe string, position uint64, dst []byte) error {
	if t.down {
		return ashlar.Unreachable
	}
	if t.stripes[stripe] == nil {
		return ashlar.NotExist
	}
	for at := 0; at < len(dst); at += extent.BlockSize {
		clear(dst[at:][:extent.BlockSize])
		copy(dst[at:], t.stripes[stripe][position+uint64(at)])
	}
	return nil
}

// tierWork runs a task on the primary, as the tier's worker does. One runs at a time.
func (s *sim) tierWork(work func(*process, ashlar.Epoch)) {
	if p, epoch := s.masters.primary().proc, s.masters.group.Epoch; p != nil && !p.tiering {
		p.tiering = true
		s.counts.Operations++
		p.Go(func() {
			work(p, epoch)
			p.tiering = false
		})
	}
}

// release encodes the intact blocks of all layers in a range into a new stripe.
func (s *sim) release(block, n int) {
	s.tierWork(func(p *process, epoch ashlar.Epoch) {
		var releases []extent.Release
		s.eachLayer(p, func(id ashlar.LayerID, list extent.List) {
			s.tier.created++
			r, stripe := extent.Release{Layer: id, Stripe: fmt.Sprintf("%04d", s.tier.created)}, map[uint64][]byte{}
			for i := block; i < min(block+n, fileCells/blockCells); i++ {
				at := position(i * blockCells)
				for _, e := range list.Overlapping(at, at+1) {
					b := []extent.Block{{Position: at, Version: e.Version}}
					if p.disk.Fetch(id, b) == nil && b[0].Data != nil {
						stripe[at], r.Extents = b[0].Data, append(r.Extents, extent.Extent{Start: at, End: at + extent.BlockSize, Version: e.Version})
					}
				}
			}
			if len(stripe) > 0 {
				s.tier.stripes[r.Stripe], releases = stripe, append(releases, r)
			}
		})
		s.sleep(s.latency())
		err := p.replica.Release(epoch, releases)
		s.logf("release %v: %v", releases, err)
	})
}

// collect deletes the stripes that no replica references.
func (s *sim) collect() {
	s.tierWork(func(p *process, epoch ashlar.Epoch) {
		existing := slices.Sorted(maps.Keys(s.tier.stripes))
		used, err := p.replica.Stripes(epoch)
		for _, stripe := range existing {
			if err == nil && !slices.Contains(used, stripe) {
				s.logf("stripe %s is deleted", stripe)
				delete(s.tier.stripes, stripe)
				s.counts.StripesDeleted++
			}
		}
	})
}
