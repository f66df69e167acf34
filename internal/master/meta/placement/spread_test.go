package placement

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
)

// filling is a pool of equal disks with two replicas. Nothing in it is rebalanced.
type filling struct {
	view     *View
	diskSize uint64
	used     map[ashlar.DiskID]uint64
	bytes    map[ashlar.PGID]uint64
}

func newFilling(disks int, diskSize uint64) *filling {
	v := &View{Pools: []*Pool{{ID: 1, Replicas: 2}}, Nodes: map[ashlar.NodeID]*Node{}, Disks: map[ashlar.DiskID]*Disk{}}
	for n := 1; n <= disks; n++ {
		v.Nodes[ashlar.NodeID(n)] = &Node{ID: ashlar.NodeID(n), Up: true}
		v.Disks[ashlar.DiskID(n)] = &Disk{ID: ashlar.DiskID(n), Node: ashlar.NodeID(n), Attached: true}
	}
	rng := rand.New(rand.NewPCG(1, 1))
	for range GroupsPerDisk {
		for pair := range slices.Chunk(rng.Perm(disks), 2) {
			g := &Group{Slots: make([]Slot, 2)}
			g.ID, g.Pool = ashlar.PGID(len(v.Groups)+1), 1
			for _, n := range pair {
				g.Members = append(g.Members, ashlar.Member{Disk: ashlar.DiskID(n + 1), Node: ashlar.NodeID(n + 1), State: ashlar.InSync})
			}
			v.Groups = append(v.Groups, g)
		}
	}
	return &filling{view: v, diskSize: diskSize, used: map[ashlar.DiskID]uint64{}, bytes: map[ashlar.PGID]uint64{}}
}

func (p *filling) capacity() uint64 { return p.diskSize * uint64(len(p.view.Disks)) / 2 }

// table returns the table after every disk has reported.
func (p *filling) table() *Table {
	return NewTable(p.view, &Facts{
		Size: func(g ashlar.PGID) (uint64, bool) { return p.bytes[g], true },
		Usage: func(d ashlar.DiskID) (Usage, bool) {
			return Usage{Total: p.diskSize, Free: p.diskSize - min(p.used[d], p.diskSize)}, true
		},
	})
}

func (p *filling) store(g ashlar.PGID, n uint64) {
	p.bytes[g] += n
	for _, m := range p.view.Group(g).Members {
		p.used[m.Disk] += n
	}
}

// write stores the chunks from first up to end, and reports whether they fit.
func (p *filling) write(l *ashlar.Layout, first, end uint32) (fits bool) {
	for chunk := first; chunk < end; chunk++ {
		g, _ := l.Group(chunk)
		p.store(g, uint64(l.ChunkSize))
	}
	return !slices.ContainsFunc(p.view.DiskIDs(), func(d ashlar.DiskID) bool { return p.used[d] > p.diskSize })
}

func firstChunk(chunkSize uint32) *ashlar.Layout {
	return &ashlar.Layout{ChunkSize: chunkSize, Limit: 1, Segments: []ashlar.Segment{{StripeUnit: chunkSize, Groups: []ashlar.PGID{1}}}}
}

func TestOneObjectFillsNineTenthsOfAPool(t *testing.T) {
	const diskSize, chunkSize = 1 << 30, 1 << 20
	for _, disks := range []int{12, 100} {
		for name, x := range map[string]struct {
			width  uint8
			report int  // segments between two reports of the disks
			image  bool // all segments are chosen before the first write, so the order of writes does not matter
		}{
			"slow file": {width: 4, report: 1}, "fast file": {width: 4, report: SegmentsMax}, "narrow file": {width: 1, report: 20},
			"image": {width: 8, image: true},
		} {
			p, l := newFilling(disks, diskSize), firstChunk(chunkSize)
			policy, size := ashlar.Policy{StripeWidth: x.width, StripeUnit: chunkSize}, p.capacity()/10*9
			var table *Table
			for done := uint32(0); uint64(done)*chunkSize < size; done = l.Limit {
				want := uint64(l.Limit)*chunkSize + 1
				if x.image {
					want = size
				}
				if table == nil || len(l.Segments)%x.report == 0 {
					table = p.table()
				}
				if err := table.Extend(1, l, policy, want, 7); err != nil || !p.write(l, done, min(l.Limit, uint32(size/chunkSize))) {
					t.Fatalf("%s on %d disks: a disk is full before chunk %d of %d: %v", name, disks, l.Limit, size/chunkSize, err)
				}
			}
			if n := len(l.AllGroups()); n > objectGroupsMax {
				t.Errorf("%s on %d disks has %d groups", name, disks, n)
			}
		}
	}
}

func TestTheLargestImageIsSpreadEvenlyOverItsGroups(t *testing.T) {
	p, l := newFilling(144, 20e12), firstChunk(ashlar.ChunkSizeImage)
	if err := p.table().Extend(1, l, ashlar.ImagePolicy, ashlar.ImageSizeMax, 7); err != nil {
		t.Fatal(err)
	}
	for _, s := range l.Segments[1:] {
		for _, g := range s.Groups {
			p.store(g, segmentBytesMax/ashlar.StripeWidthMax)
		}
	}
	groups := l.AllGroups()
	if len(l.Segments) != 129 || len(groups) != objectGroupsMax {
		t.Errorf("the image has %d segments in %d groups", len(l.Segments), len(groups))
	}
	for _, g := range groups {
		if p.bytes[g] > 4*ashlar.ImageSizeMax/objectGroupsMax {
			t.Errorf("group %d stores %d GiB", g, p.bytes[g]>>30)
		}
	}
}

func TestASparseObjectBeyondItsPoolHasFewSegments(t *testing.T) {
	l := firstChunk(ashlar.ChunkSizeImage)
	if err := newFilling(4, 1<<30).table().Extend(1, l, ashlar.ImagePolicy, ashlar.ImageSizeMax, 7); err != nil || len(l.Segments) > 100 {
		t.Errorf("%d segments: %v", len(l.Segments), err)
	}
}

func TestNewDataAvoidsGroupsAboveTwiceTheMeanSize(t *testing.T) {
	p := newFilling(12, 100<<30)
	for _, g := range p.view.Groups {
		p.store(g.ID, 1<<30)
	}
	p.store(5, 2<<30)
	if groups, err := p.table().Choose(1, len(p.view.Groups), 1); err != nil || len(groups) != len(p.view.Groups)-1 || slices.Contains(groups, 5) {
		t.Errorf("new data goes to %v: %v", groups, err)
	}
}
