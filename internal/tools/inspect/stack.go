package inspect

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// layerIn is a layer in one group.
type layerIn struct {
	group ashlar.PGID
	layer ashlar.LayerID
}

// stackDisk takes in what a disk records of its layers, unless one that was
// in-sync later has said it.
func (s *Scan) stackDisk(d *Disk, stacks map[ashlar.PGID]map[ashlar.LayerID]wire.Stacked) {
	for g, layers := range stacks {
		if e, known := s.stacked[g]; known && d.synced[g] <= e {
			continue
		}
		maps.DeleteFunc(s.stacks, func(k layerIn, _ wire.Stacked) bool { return k.group == g })
		s.stacked[g] = d.synced[g]
		for l, e := range layers {
			s.stacks[layerIn{g, l}] = e
		}
	}
}

// stackUp gives files what shows of the layers below theirs, and takes those off
// the list that lie under others: no file has them any more.
func (s *Scan) stackUp(byLayer map[ashlar.LayerID]*File) {
	frozen := map[ashlar.LayerID]bool{}
	for _, e := range s.stacks {
		frozen[e.Parent] = true
	}
	order := slices.SortedFunc(maps.Keys(s.stacks), func(a, b layerIn) int {
		return cmp.Or(cmp.Compare(a.layer, b.layer), cmp.Compare(a.group, b.group))
	})
	for _, k := range order {
		if frozen[k.layer] {
			continue
		}
		f := byLayer[k.layer]
		if f == nil {
			f = newFile(k.layer)
			f.unwritten = true
			byLayer[k.layer] = f
		}
		hidden := uint32(wire.HiddenNone)
		for e := s.stacks[k]; e.Parent != 0; e = s.stacks[layerIn{k.group, e.Parent}] {
			hidden = min(hidden, e.Hidden)
			if below := byLayer[e.Parent]; below != nil {
				f.over(below, k.group, hidden)
			}
		}
	}
	for l := range frozen {
		delete(byLayer, l)
	}
}

// Detached counts the chunks of frozen layers that no file gets, because the records of the chunk's own
// placement group have no layer above. Those records are unreadable, or have missed the freeze.
func (s *Scan) Detached() (chunks int) {
	frozen, linked := map[ashlar.LayerID]bool{}, map[layerIn]bool{}
	for k, e := range s.stacks {
		frozen[e.Parent], linked[layerIn{k.group, e.Parent}] = true, true
	}
	for id, replicas := range s.replicas {
		if frozen[id.layer] && !linked[layerIn{replicas[0].key.Group, id.layer}] {
			chunks++
		}
	}
	return chunks
}

// over adds the chunks of one group that a layer below shows, up to one.
func (f *File) over(below *File, g ashlar.PGID, hidden uint32) {
	for _, u := range below.skipped {
		if u.Group == uint32(g) && u.Index < hidden {
			f.skipped = append(f.skipped, u)
		}
	}
	for _, u := range below.Parts {
		if u.Group != uint32(g) || u.Index >= hidden {
			continue
		}
		i := slices.IndexFunc(f.Parts, func(p *Part) bool { return p.Index == u.Index })
		if i < 0 {
			p := *u
			p.under, p.borrowed = nil, true
			f.Parts = append(f.Parts, &p)
			continue
		}
		f.Parts[i].under = append(f.Parts[i].under, u)
	}
}

// end returns the offset after the last byte that shows in a chunk.
func (p *Part) end() uint32 {
	end, cover := p.extent()
	for _, u := range p.under {
		lowerEnd, lowerCover := u.extent()
		end, cover = max(end, min(lowerEnd, cover)), min(cover, lowerCover)
	}
	return end
}

// extent returns the end and the cover of the best replica. If that replica has lost records, it prefers an intact
// replica that was in sync at the chunk's last change.
func (p *Part) extent() (end, cover uint32) {
	best := p.replicas[0]
	i := slices.IndexFunc(p.replicas, func(c *chunkReplica) bool {
		return !c.lostRecords && c.synced >= min(best.synced, best.epoch)
	})
	c := p.replicas[max(i, 0)]
	return c.end, c.cover
}
