package placement

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const gib = 1 << 30

// newGrown returns a settled cluster. Each node has a list of disk sizes in GiB.
func newGrown(t *testing.T, replicas uint8, nodes ...[]uint64) *grown {
	t.Helper()
	w := &grown{world: newWorld(), total: map[ashlar.DiskID]uint64{}, bytes: map[ashlar.PGID]uint64{}}
	if err := SetPool(&w.mem, &wire.SetPool{Name: DefaultPool, Replicas: replicas}); err != nil {
		t.Fatal(err)
	}
	w.mem.Commit()
	for i, sizes := range nodes {
		var disks []ashlar.DiskID
		for _, size := range sizes {
			d := ashlar.DiskID(len(w.total) + 1)
			w.total[d], disks = size*gib, append(disks, d)
		}
		w.register(t, fmt.Sprint("n", i+1), disks...)
	}
	w.settle(t)
	return w
}

// measured returns the current figures of the disks and groups.
func (w *grown) measured() *Facts {
	used := map[ashlar.DiskID]uint64{}
	for _, g := range w.view().Groups {
		for _, m := range g.Members {
			used[m.Disk] += w.bytes[g.ID]
		}
	}
	return &Facts{
		Now:  w.now,
		Size: func(g ashlar.PGID) (uint64, bool) { return w.bytes[g], true },
		Usage: func(d ashlar.DiskID) (Usage, bool) {
			return Usage{Total: w.total[d], Free: w.total[d] - min(used[d], w.total[d]), At: w.now}, true
		},
	}
}

func TestUsableCapacityFollowsTheFailureDomains(t *testing.T) {
	for name, x := range map[string]struct {
		replicas uint8
		nodes    [][]uint64
		change   func(*View)
		want     uint64
	}{
		"equal nodes":           {2, [][]uint64{{100}, {100}, {100}}, func(*View) {}, 150},
		"one large node":        {2, [][]uint64{{100}, {100}, {1000}}, func(*View) {}, 200},
		"one node, many disks":  {2, [][]uint64{{100, 100, 100}, {100}}, func(*View) {}, 100},
		"one small node":        {3, [][]uint64{{1000}, {1000}, {10}}, func(*View) {}, 10},
		"fewer nodes than rule": {3, [][]uint64{{100}}, func(*View) {}, 100},
		"domain disk":           {2, [][]uint64{{100, 100, 100}, {100}}, func(v *View) { v.Pools[0].Domain = ashlar.DomainDisk }, 200},
		"draining disk":         {2, [][]uint64{{100}, {100}, {100}}, func(v *View) { v.Disks[3].Drain = true }, 100},
		"drain that is stuck":   {2, [][]uint64{{100}, {300}}, func(v *View) { v.Disks[1].Drain = true }, 100},
		"all nodes in one rack": {2, [][]uint64{{100}, {100}}, func(v *View) {
			v.Pools[0].Domain = ashlar.DomainRack
			v.Nodes[1].Rack, v.Nodes[2].Rack = "a", "a"
		}, 100},
		"one large rack": {2, [][]uint64{{100}, {100}, {100}, {100}}, func(v *View) {
			v.Pools[0].Domain = ashlar.DomainRack
			v.Nodes[1].Rack, v.Nodes[2].Rack, v.Nodes[3].Rack, v.Nodes[4].Rack = "a", "a", "a", "b"
		}, 100},
	} {
		w := newGrown(t, x.replicas, x.nodes...)
		v := w.view()
		x.change(v)
		if c := v.Capacities(w.measured())[v.Pools[0].ID]; c.Total != x.want*gib || c.Free != c.Total || c.FreeInodes != NoLimit {
			t.Errorf("%s: %+v, want %d GiB", name, c, x.want)
		}
	}
}

func TestReservesAndInodesLimitTheCapacity(t *testing.T) {
	v := newGrown(t, 2, []uint64{100}, []uint64{100}, []uint64{100}).view()
	f := &Facts{Usage: func(d ashlar.DiskID) (Usage, bool) {
		return Usage{Total: 100 * gib, Free: 90 * gib, Reserve: 10 * gib, Inodes: 1e6, FreeInodes: []uint64{0, 1e5, 1e6}[d-1]}, true
	}}
	if c := v.Capacities(f)[v.Pools[0].ID]; c.Total != 135*gib || c.Free != 90*gib || c.FreeInodes != 1e5 {
		t.Errorf("the capacity is %+v", c)
	}
	groups, err := NewTable(v, f).Choose(v.Pools[0].ID, len(v.Groups), 1)
	for _, g := range groups {
		if v.Group(g).Index(1) >= 0 || err != nil {
			t.Errorf("new files go to group %d, on a disk without inodes: %v", g, err)
		}
	}
}

// The data of a draining disk needs space on the other disks, and so is lost to every pool on them.
func TestADrainLowersTheFreeSpaceOfAllPoolsAtOnce(t *testing.T) {
	w := newGrown(t, 2, []uint64{100}, []uint64{100}, []uint64{1000})
	for _, g := range w.view().Groups {
		w.bytes[g.ID] = 2 * gib
	}
	for _, err := range []error{SetPool(&w.mem, &wire.SetPool{Name: "other", Replicas: 2}), SetNode(&w.mem, &wire.SetNode{Name: "n1", Drain: true})} {
		if err != nil {
			t.Fatal(err)
		}
	}
	w.mem.Commit()
	before := w.view().Capacities(w.measured())
	w.settle(t)
	w.now += int64(copyLag)
	for id, after := range w.view().Capacities(w.measured()) {
		if math.Abs(float64(before[id].Free)-float64(after.Free)) > gib || !before[id].Relocating || after.Relocating {
			t.Errorf("pool %d has %+v before the drain and %+v after it", id, before[id], after)
		}
	}
}

func TestThePromisedCapacityCanBeWritten(t *testing.T) {
	for _, x := range []struct {
		replicas uint8
		nodes    [][]uint64
	}{
		{2, [][]uint64{{300}, {300}, {3000}}},
		{2, [][]uint64{{300}, {3000}, {3000}}},
		{2, [][]uint64{{100, 800}, {400}, {200, 200}, {50}}},
		{3, [][]uint64{{1000}, {500, 100}, {400}, {200}}},
		{3, [][]uint64{{4000}, {100}, {200}, {300}, {400}}},
	} {
		w := newGrown(t, x.replicas, x.nodes...)
		pool := w.view().Pools[0].ID
		promised, written := w.view().Capacities(w.measured())[pool].Free, uint64(0)
		for file := promised / 2000; w.writeFiles(pool, file, &written); {
			w.settle(t)
		}
		if written < promised/100*95 || written > promised {
			t.Errorf("%d replicas on %v: %d of the promised %d GiB were written", x.replicas, x.nodes, written/gib, promised/gib)
		}
	}
}

// writeFiles places files by one table, and reports whether all of them had space.
func (w *grown) writeFiles(pool uint32, size uint64, written *uint64) bool {
	v, f := w.view(), w.measured()
	table, taken := NewTable(v, f), map[ashlar.DiskID]uint64{}
	for range 20 {
		groups, err := table.Choose(pool, 1, *written)
		if err != nil {
			return false
		}
		for _, m := range v.Group(groups[0]).Members {
			u, _ := f.usage(m.Disk)
			if taken[m.Disk] += size; taken[m.Disk] > u.Free {
				return false
			}
		}
		w.bytes[groups[0]] += size
		*written += size
	}
	return true
}

// grow observes a pool for a time in which it loses free space at a rate in bytes per second.
func grow(g Growth, c *Capacity, d, step time.Duration, rate float64) Growth {
	for range d / step {
		c.Free -= uint64(rate * step.Seconds())
		g = g.Observe(g.at+int64(step), *c)
	}
	return g
}

func TestTheForecastFollowsRecentGrowth(t *testing.T) {
	const day = 24 * time.Hour
	c := Capacity{Total: 1000 * gib, Free: 1000 * gib, Disks: 3}
	wantDays := func(when string, g Growth, days float64) {
		t.Helper()
		if f := g.Forecast(c.Free); math.Abs(f.Seconds/day.Seconds()-days) > days/20 || f.Period == 0 {
			t.Errorf("%s: the forecast is %+v, want %.2f days", when, f, days)
		}
	}
	const slow = 10 * gib / 86400.0
	g := grow(Growth{}.Observe(1e18, c), &c, 10*time.Minute, 5*time.Second, slow)
	if f := g.Forecast(c.Free); f != (Forecast{}) {
		t.Errorf("ten minutes of history gave the forecast %+v", f)
	}
	g = grow(g, &c, 10*day, time.Minute, slow)
	wantDays("steady growth", g, 90)
	if oldest := g.samples[len(g.samples)-1].elapsed - g.samples[0].elapsed; len(g.samples) > 200 || oldest > 9*day {
		t.Errorf("the history has %d samples over %v", len(g.samples), oldest)
	}

	c.Total, c.Free, c.Disks = 600*gib, 500*gib, 2
	g = grow(g, &c, time.Minute, 5*time.Second, slow)
	wantDays("after the loss of a disk", g, 50)
	g = grow(g, &c, time.Minute, 5*time.Second, gib/60.0)
	wantDays("after a short burst", g, 49.3)
	g = grow(g, &c, 2*time.Hour, 5*time.Second, gib/60.0)
	wantDays("during a long copy", g, 379.0/1440)

	w := newWorld()
	StoreGrowth(&w.mem, []Growth{g})
	w.mem.Commit()
	stored, err := LoadGrowth(&w.mem)
	if err != nil || stored[0].Forecast(c.Free) != g.Forecast(c.Free) {
		t.Errorf("the stored history gives %+v: %v", stored[0].Forecast(c.Free), err)
	}
}

func FuzzAStoredGrowthHistoryIsSafeToUse(f *testing.F) {
	c := Capacity{Total: gib, Free: gib, Disks: 1}
	g, seed := grow(Growth{}, &c, time.Minute, 5*time.Second, 100), wire.Encoder(nil)
	g.Fields(seed)
	f.Add(seed.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		var g Growth
		d := wire.Decoder(b)
		if g.Fields(d); d.Finish() != nil {
			return
		}
		if f := g.Observe(g.at+int64(time.Second), c).Forecast(c.Free); f.Seconds < 0 || math.IsNaN(f.Seconds) {
			t.Errorf("the forecast is %+v", f)
		}
	})
}

func TestTheFreeSpaceOfASharedFileSystemCountsOnce(t *testing.T) {
	w := newGrown(t, 2, []uint64{100, 100}, []uint64{400})
	n := w.node("n1")
	shared := []wire.SharedDisk{{Disk: 1, FileSystem: 1, Drive: 1}, {Disk: 2, FileSystem: 1, Drive: 1}}
	for _, x := range []struct {
		name   string
		report wire.ReportDevices
		want   uint64
	}{
		{"a report of an earlier session", wire.ReportDevices{Session: n.Session + 100, Shared: shared}, 200},
		{"one file system", wire.ReportDevices{Session: n.Session, Shared: shared}, 100},
		{"separate file systems again", wire.ReportDevices{Session: n.Session}, 200},
	} {
		if err := SetDevices(&w.mem, n.ID, &x.report); err != nil {
			t.Fatal(err)
		}
		w.mem.Commit()
		v := w.view()
		if c := v.Capacities(w.measured())[v.Pools[0].ID]; c.Total != x.want*gib || c.Free != c.Total {
			t.Errorf("%s: %+v, want %d GiB", x.name, c, x.want)
		}
	}
}

// A node has just got a larger disk, and many groups still have both replicas on the small nodes.
func TestThePromisedCapacityCanBeWrittenBeforeRebalancing(t *testing.T) {
	w := newGrown(t, 2, []uint64{300}, []uint64{300}, []uint64{300})
	w.total[3] = 3000 * gib
	pool := w.view().Pools[0].ID
	c, written := w.view().Capacities(w.measured())[pool], uint64(0)
	for more := true; more; {
		more = w.writeFiles(pool, c.Free/2000, &written)
	}
	if written < c.Free/100*95 || written > c.Free/100*110 || c.Total != c.Free {
		t.Errorf("%d of the promised %d GiB were written, and the size was %d GiB", written/gib, c.Free/gib, c.Total/gib)
	}
}

// The copy to a replacement disk can begin and end between two observations of the pool.
func TestTheRebuildOfAReplacedDiskIsNoGrowth(t *testing.T) {
	w := newGrown(t, 2, []uint64{100}, []uint64{100})
	w.now += int64(time.Minute)
	pool := w.view().Pools[0].ID
	var growth Growth
	for i := range 24 {
		w.now += int64(5 * time.Second)
		v, f := w.view(), w.measured()
		f.Usage = func(d ashlar.DiskID) (Usage, bool) {
			if d == 2 { // it fills during the first 8 intervals, and again in one interval
				return Usage{Total: 100 * gib, Free: (100 - 5*uint64(min(i, 8)+i/20*8)) * gib}, true
			}
			return Usage{Total: 100 * gib, Free: 100 * gib}, true
		}
		g := v.Groups[0]
		if i < 8 {
			g.Members[1].State = ashlar.Syncing
		}
		if i == 20 {
			g.Epoch, g.Slots[g.Index(2)].Since = g.Epoch+1, w.now-int64(time.Second)
		}
		growth = growth.Observe(w.now, v.Capacities(f)[pool])
	}
	if f := growth.extrapolate(time.Hour, 20*gib); f.Rate != 0 || f.Period == 0 {
		t.Errorf("the forecast is %+v", f)
	}
}
