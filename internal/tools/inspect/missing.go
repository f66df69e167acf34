package inspect

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// MissingDisk is a disk that holds a replica, but is not among the scanned disks. It may have
// continued alone after the last epoch that they recorded, so their data may be outdated.
type MissingDisk struct {
	Disk   ashlar.DiskID `json:"disk"`
	Addr   string        `json:"node_addr,omitempty"` // a recorded address of its node
	Groups []ashlar.PGID `json:"placement_groups"`
	// Uncertain is set if one of the scanned disks may be this disk.
	Uncertain bool `json:"uncertain,omitempty"`
}

// MissingDisks returns the members of the placement groups that are not provably among the scanned
// disks, sorted by number. Offline members count too, because they can take over.
//
// A disk does not store its own number. A member is therefore present only if every maximum
// bipartite matching of the disks to their possible numbers includes it.
func (s *Scan) MissingDisks() (missing []MissingDisk) {
	members := s.members()
	numbers := slices.Sorted(maps.Keys(members))
	m := matching{possible: map[*Disk][]ashlar.DiskID{}, owner: map[ashlar.DiskID]*Disk{}}
	claimed := map[ashlar.DiskID]bool{}
	for _, d := range s.Disks {
		m.possible[d] = d.possibleNumbers()
		if d.NoGroups && len(d.records) == 0 && d.Chunks > 0 {
			m.possible[d] = numbers
		}
		for _, n := range m.possible[d] {
			claimed[n] = true
		}
		m.assign(d, map[ashlar.DiskID]bool{})
	}
	for _, n := range numbers {
		if d := m.owner[n]; d == nil || m.assign(d, map[ashlar.DiskID]bool{n: true}) {
			delete(m.owner, n)
			member := members[n]
			member.Uncertain = claimed[n]
			missing = append(missing, member)
		}
	}
	return missing
}

// markMissingDisks sets the MissingDisks of the files. The group of an absent chunk is unknown, so any
// missing disk may have that chunk.
func (s *Scan) markMissingDisks(files []*File) {
	for _, d := range s.MissingDisks() {
		onDisk := func(p *Part) bool {
			_, ok := slices.BinarySearch(d.Groups, ashlar.PGID(p.Group))
			return ok
		}
		for _, f := range files {
			if f.Absent > 0 || slices.ContainsFunc(f.Parts, onDisk) {
				f.MissingDisks = append(f.MissingDisks, d.Disk)
			}
		}
	}
}

// members returns the disks that the newest record of each group names.
func (s *Scan) members() map[ashlar.DiskID]MissingDisk {
	newest := map[ashlar.PGID]ashlar.Group{}
	for _, d := range s.Disks {
		for _, r := range d.records {
			g := r.Config
			if d.synced[g.ID] >= preferredEpochs {
				g.Epoch += preferredEpochs
			}
			if g.Epoch > newest[g.ID].Epoch {
				newest[g.ID] = g
			}
		}
	}
	members := map[ashlar.DiskID]MissingDisk{}
	for _, id := range slices.Sorted(maps.Keys(newest)) {
		for _, m := range newest[id].Members {
			known := members[m.Disk]
			members[m.Disk] = MissingDisk{Disk: m.Disk, Addr: cmp.Or(known.Addr, m.Addr), Groups: append(known.Groups, id)}
		}
	}
	return members
}

// possibleNumbers returns the numbers that fit the most group records of the disk, which normally means all.
func (d *Disk) possibleNumbers() []ashlar.DiskID {
	fits, most := map[ashlar.DiskID]int{}, 0
	for _, r := range d.records {
		for _, m := range r.Config.Members {
			if m.State == ashlar.InSync || r.LastInSync != r.Config.Epoch {
				fits[m.Disk]++
				most = max(most, fits[m.Disk])
			}
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(fits)), func(n ashlar.DiskID) bool { return fits[n] < most })
}

// matching assigns different numbers to disks.
type matching struct {
	possible map[*Disk][]ashlar.DiskID
	owner    map[ashlar.DiskID]*Disk
}

// assign gives d a number that is not in tried, along an augmenting path. It reports whether such a path exists.
func (m matching) assign(d *Disk, tried map[ashlar.DiskID]bool) bool {
	for _, n := range m.possible[d] {
		if tried[n] {
			continue
		}
		tried[n] = true
		if other := m.owner[n]; other == nil || m.assign(other, tried) {
			m.owner[n] = d
			return true
		}
	}
	return false
}
