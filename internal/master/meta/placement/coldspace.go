package placement

import (
	"sort"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ColdData sums up the reports about the cold tier of a pool. See wire.GroupTier.
type ColdData struct {
	HotBytes, BacklogBytes, ColdBytes, StoredBytes uint64
	// Running says that some groups can encode now. Draining is the part of HotBytes that they encode if space is short.
	Running  bool
	Draining uint64
	// Awaited says that a running chunkserver has not reported to this leader yet.
	Awaited bool
}

func (f *Facts) cold(pool uint32) ColdData {
	if f.Cold == nil {
		return ColdData{}
	}
	return f.Cold(pool)
}

// Space returns a disk's size without its reserve, and the free bytes that can be used.
func (u Usage) Space() (size, free uint64) { return u.size(), u.writable() }

// ColdSpace returns how much data the usable disks of a pool from ShardPool hold with a code, and how much
// of that is free. partial says that a disk has not reported its usage.
func (v *View) ColdSpace(f *Facts, p *Pool, code wire.Code) (total, free uint64, partial bool) {
	sizes, frees, seen := spaceByDrive{}, spaceByDrive{}, map[FileSystemID]bool{}
	for _, id := range v.DiskIDs() {
		if !v.usable(p, id) || seen[v.FileSystem(id)] {
			continue
		}
		u, ok := f.usage(id)
		seen[v.FileSystem(id)], partial = ok, partial || !ok
		sizes.add(v.domain(p, id), v.Drive(id), u.size())
		frees.add(v.domain(p, id), v.Drive(id), u.writable())
	}
	return sizes.encoded(code), frees.encoded(code), partial
}

// spaceByDrive has bytes by failure domain and drive.
type spaceByDrive map[domainKey]map[domainKey]uint64

func (s spaceByDrive) add(domain, drive domainKey, bytes uint64) {
	if s[domain] == nil {
		s[domain] = map[domainKey]uint64{}
	}
	s[domain][drive] += bytes
}

// encoded returns how much data fits in safe layouts of a code. It searches for the largest sum of the
// shards of one position.
func (s spaceByDrive) encoded(code wire.Code) uint64 {
	var domains [][]uint64
	var sum uint64
	for _, drives := range s {
		var list []uint64
		for _, n := range drives {
			list, sum = append(list, n), sum+n
		}
		domains = append(domains, list)
	}
	shards := uint64(code.Shards())
	blocks := sort.Search(int(sum/shards/ashlar.BlockSize), func(i int) bool {
		position, fits := uint64(i+1)*ashlar.BlockSize, uint64(0)
		for _, drives := range domains {
			var inDomain uint64
			for _, n := range drives {
				inDomain += min(n, position)
			}
			fits += min(inDomain, position*uint64(code.Parity))
		}
		return fits < position*shards
	})
	return uint64(blocks) * ashlar.BlockSize * uint64(code.Data)
}

// sharedPart returns the part of the space for a pool's replicas that is on the disks for its shards.
func (v *View) sharedPart(f *Facts, p *Pool) float64 {
	var all, shared uint64
	shards := v.ShardPool(p)
	for id := range v.Disks {
		if u, _ := f.usage(id); v.usable(p, id) {
			if all += u.size(); v.fits(shards, v.Disks[id]) {
				shared += u.size()
			}
		}
	}
	return float64(shared) / float64(max(1, all))
}

// addTier adds a pool's cold tier to the capacity of its replicas. Total less Free stays the size of the data
// while it is encoded. On shared disks, data that is not due for encoding may never be, so it lowers Total.
func (v *View) addTier(f *Facts, p *Pool, c *Capacity) {
	t, shards, data, shared := v.Tiers[p.ID], v.ShardPool(p), f.cold(p.ID), v.sharedPart(f, p)
	if !t.Encodes() || !v.Drives(shards, nil).Fit(t.Code) {
		c.Frozen = uint64(max(0, float64(data.ColdBytes)-shared*float64(data.StoredBytes)/float64(p.Replicas)))
		c.Total += c.Frozen
		return
	}
	total, free, partial := v.ColdSpace(f, shards, t.Code)
	// Each byte that is encoded on shared disks frees the space for so many more.
	gain := shared * max(0, float64(p.Replicas)*float64(t.Code.Data)/float64(t.Code.Shards())-1)
	staying := data.HotBytes - min(data.HotBytes, data.BacklogBytes)
	c.Total = uint64(max(0, float64(total)+(1-shared)*float64(c.Total)-gain*float64(staying)))
	c.Free = min(c.Total, uint64(float64(free)+(1-shared)*float64(c.Free)+gain*float64(data.BacklogBytes)))
	if c.ReplicaFree == 0 && data.Draining == 0 { // new data needs space on the replicas first
		c.Free = 0
	}
	c.Partial = c.Partial || partial || data.Awaited
}
