package trash

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// This file purges the oldest items whose data is on disks that are short of space. All other items stay.

const (
	// itemsMax is how many items one step examines.
	itemsMax = 256
	// After a purge, the leader waits for the disks to report the freed space. It waits for at least
	// reportWaitMin, and for up to reportWaitMax while deletions are queued. Stripes and volumes get slowWait.
	reportWaitMin = 3 * time.Second
	reportWaitMax = 30 * time.Second
	slowWait      = 2 * time.Minute
	// Disks report their usage before the primaries report how much of it they will encode. backlogWait covers that delay.
	backlogWait = 5 * time.Second
	// An item that frees nothing may do so later, for example when a snapshot is deleted. So a search starts
	// again after searchPause, plus searchRest times the time that it has taken.
	searchPause = 10 * time.Second
	searchRest  = 10
)

// shortage tracks a file system that is short of space.
type shortage struct {
	began clock.Time
	last  amount // that it lacked at the last step

	// covered is the space that recent purges free, and that the disk has not reported yet.
	covered amount
	since   clock.Time // of the first of them
	slow    bool       // see gain
}

// search is the progress of the search for the items with data on one file system.
type search struct {
	passed  map[ashlar.VolumeID]uint64 // the items below this number free nothing there
	restart clock.Time
}

// freeSpace examines and purges some items, and reports whether more are to be examined.
func (k *Purger) freeSpace(ctx context.Context, all []trash.Info) (more bool, err error) {
	v, err := k.l.Placement()
	if err != nil {
		return false, err
	}
	n := k.uncovered(k.shortages(v))
	if len(n) == 0 {
		return false, nil
	}
	began, m := k.term.Clock.Now(), newMeter(k.l, v, n)
	searches := k.searchesFor(n)
	items, err := k.nextItems(all, m.pools, searches)
	if err != nil || len(items) == 0 {
		return false, err
	}
	var gains []gain
	if first := items[0]; first.IsVolume {
		gains = make([]gain, 1)
		gains[0], err = m.volume(ctx, first, all[slices.IndexFunc(all, func(t trash.Info) bool { return t.ID == first.Volume })].Usage.Bytes)
	} else {
		gains, err = m.entries(ctx, items)
	}
	if err != nil {
		return false, err
	}
	for _, s := range searches {
		s.restart = s.restart.Add(searchRest * k.term.Clock.Now().Sub(began))
	}
	chosen, why := k.choose(items, gains, maps.Clone(n)), k.shortOfSpace(v, m)
	if more, err = k.purgeItems(ctx, all, chosen, why); !more { // the items that were passed include some that would help
		clear(k.searches)
	}
	return more, err
}

func (k *Purger) shortages(v *placement.View) map[placement.FileSystemID]placement.Shortage {
	return v.Shortages(k.l.Facts(v), k.capacity, k.config.Headroom)
}

// shortOfSpace holds while the latest reports show one of the shortages that a meter was made for.
func (k *Purger) shortOfSpace(v *placement.View, m *meter) purgeReason {
	var names []string
	for _, p := range v.Pools {
		if m.pools[p.ID] {
			names = append(names, p.Name)
		}
	}
	return purgeReason{"pool " + strings.Join(names, " or ") + " is short of space", true, func(meta.Tx, *trash.PurgeLimits) (bool, error) {
		return slices.ContainsFunc(slices.Collect(maps.Keys(k.shortages(v))), func(fs placement.FileSystemID) bool { return m.needs[fs] != amount{} }), nil
	}}
}

// uncovered returns the part of each shortage that recent purges do not account for.
func (k *Purger) uncovered(short map[placement.FileSystemID]placement.Shortage) needs {
	maps.DeleteFunc(k.short, func(fs placement.FileSystemID, _ *shortage) bool { return short[fs] == placement.Shortage{} })
	n, now, deleting := needs{}, k.term.Clock.Now(), len(short) > 0 && k.deleting()
	for fs, x := range short {
		s, lacking := k.short[fs], amount{x.Bytes, x.Inodes}
		if s == nil {
			s = &shortage{began: now}
			k.short[fs] = s
		}
		wait := reportWaitMin
		if s.slow {
			wait = slowWait
		} else if deleting {
			wait = reportWaitMax
		}
		if s.covered, s.last = s.covered.minus(s.last.minus(lacking)), lacking; s.covered == (amount{}) || now.Sub(s.since) > wait {
			s.covered, s.since, s.slow = amount{}, now, false
		}
		if need := lacking.minus(s.covered); need != (amount{}) && (!x.Encodes || now.Sub(s.began) >= backlogWait) {
			n[fs] = need
		}
	}
	return n
}

// deleting reports whether chunkservers may still have deleted data to remove.
func (k *Purger) deleting() bool {
	queued, err := leader.Query(k.l, func(tx meta.Tx) ([]namespace.Deletion, error) { return namespace.Deletions(tx, 0, 1) })
	return err != nil || len(queued) > 0
}

// searchesFor returns the search of each file system that needs space.
func (k *Purger) searchesFor(n needs) (list []*search) {
	now := k.term.Clock.Now()
	maps.DeleteFunc(k.searches, func(_ placement.FileSystemID, s *search) bool { return !now.Before(s.restart) })
	for fs := range n {
		if k.searches[fs] == nil {
			k.searches[fs] = &search{passed: map[ashlar.VolumeID]uint64{}, restart: now.Add(searchPause)}
		}
		list = append(list, k.searches[fs])
	}
	return list
}

// nextItems returns the oldest items of some pools that one of the searches has not passed: either entries, or one volume.
func (k *Purger) nextItems(all []trash.Info, pools map[uint32]bool, searches []*search) (items []trash.Item, _ error) {
	var pages [][]trash.Item
	err := k.l.Read(func(tx meta.Tx) error {
		for _, t := range all {
			if !slices.ContainsFunc(t.Reclaimable(), func(p namespace.UsedPool) bool { return pools[p.ID] }) {
				continue
			}
			from := uint64(math.MaxUint64)
			for _, s := range searches {
				from = min(from, s.passed[t.ID])
			}
			if page, err := t.Items(tx, from, itemsMax); err != nil {
				return err
			} else if len(page) > 0 {
				pages = append(pages, page)
			}
		}
		return nil
	})
	for len(pages) > 0 && len(items) < itemsMax { // a merge keeps the order of each volume, whatever the clocks say
		oldest := 0
		for i, page := range pages {
			if page[0].Compare(pages[oldest][0]) < 0 {
				oldest = i
			}
		}
		item := pages[oldest][0]
		if len(items) > 0 && (item.IsVolume || items[0].IsVolume) {
			break
		}
		if items, pages[oldest] = append(items, item), pages[oldest][1:]; len(pages[oldest]) == 0 {
			pages = slices.Delete(pages, oldest, oldest+1)
		}
	}
	return items, err
}

// choice is an item to purge.
type choice struct {
	trash.Item
	gain
}

// choose returns the first items that together meet the needs, and advances the searches.
func (k *Purger) choose(items []trash.Item, gains []gain, n needs) (chosen []choice) {
	for i, item := range items {
		for fs := range n {
			passed := k.searches[fs].passed
			passed[item.Volume] = max(passed[item.Volume], item.Number+1)
		}
		if g := gains[i]; g.relieves(n, g.data) {
			chosen = append(chosen, choice{item, g})
			for fs, freed := range g.freed {
				if n[fs] = n[fs].minus(freed); n[fs] == (amount{}) {
					delete(n, fs)
				}
			}
		}
	}
	return chosen
}

// purgeItems purges the chosen items, and counts their gains as covered. It reports whether it has purged all.
func (k *Purger) purgeItems(ctx context.Context, all []trash.Info, chosen []choice, why purgeReason) (bool, error) {
	for n := range all {
		var only []trash.Item
		own := slices.DeleteFunc(slices.Clone(chosen), func(c choice) bool { return c.Volume != all[n].ID })
		for _, c := range own {
			only = append(only, c.Item)
		}
		for len(own) > 0 {
			done, err := k.purge(ctx, &all[n], trash.PurgeLimits{Only: only}, why)
			if err != nil || done == (trash.Purged{}) {
				return false, err
			}
			count := max(1, int(done.Entries)) // or the volume
			for _, c := range own[:count] {
				k.cover(c.gain)
			}
			own = own[count:]
		}
	}
	return true, nil
}

func (k *Purger) cover(g gain) {
	for fs, freed := range g.freed {
		s := k.short[fs]
		s.covered, s.slow = s.covered.plus(freed), s.slow || g.slow
	}
}
