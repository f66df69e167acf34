package repository

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Backups are ordered by their sequence numbers, because the clock can be wrong. A manifest that
// release 0.10.0 has written is unnumbered. See docs/internals/format/backup.md.

// rank is the position of a backup in the order.
type rank struct {
	sequence uint64 // twice the sequence number; an odd value lies between two numbered backups
	time     time.Time
	depth    int // number of unnumbered increments since the backup that gave the other fields
}

// sort orders the manifests, and notes which backups are known to be older than the newest.
func (c *catalog) sort() {
	c.followers = map[string]uint64{}
	for _, m := range c.manifests {
		c.sequence = max(c.sequence, m.Sequence)
		for _, id := range m.Follows {
			c.followers[id] = min(cmp.Or(c.followers[id], m.Sequence), m.Sequence)
		}
	}
	ranks := map[*manifest]rank{}
	c.ordered = slices.SortedFunc(maps.Values(c.manifests), func(x, y *manifest) int {
		a, b := c.rank(x, ranks), c.rank(y, ranks)
		return cmp.Or(cmp.Compare(a.sequence, b.sequence), a.time.Compare(b.time), cmp.Compare(a.depth, b.depth), cmp.Compare(x.Backup.ID, y.Backup.ID))
	})
}

// rank places an unnumbered increment after its parent. Any other unnumbered backup comes before
// the first numbered backup that has seen its chain, or else after all numbered backups.
func (c *catalog) rank(m *manifest, known map[*manifest]rank) rank {
	r, ok := known[m]
	if ok {
		return r
	}
	known[m] = r // ends the recursion in a chain that depends on itself
	switch parent := c.manifests[m.Backup.Parent]; {
	case m.Sequence != 0 && c.followers[m.Backup.ID] != 0: // a later writer may have been unable to read this number, and may have reused it
		r = rank{sequence: min(2*m.Sequence, 2*c.followers[m.Backup.ID]-1), time: m.Backup.Snapshot.Created}
	case m.Sequence != 0:
		r = rank{sequence: 2 * m.Sequence, time: m.Backup.Snapshot.Created}
	case parent != nil:
		r = c.rank(parent, known)
		r.depth++
	default:
		r = rank{sequence: 2*cmp.Or(c.followers[m.Backup.Chain], c.sequence+1) - 1, time: m.Backup.Snapshot.Created}
	}
	known[m] = r
	return r
}

// newest returns the newest backup of the repository's source, or nil. See [Repository.Of].
func (c *catalog) newest() *manifest {
	source, expected := c.repo.source, c.repo.expected
	if n := len(expected); source == "" && n > 0 && c.manifests[expected[n-1]] != nil {
		source = c.manifests[expected[n-1]].Backup.Source
	}
	for _, m := range slices.Backward(c.ordered) {
		if source == "" || m.Backup.Source == source {
			return m
		}
	}
	return nil
}

// predecessors returns the Follows of a new backup: the newest backup, the chains with unnumbered
// backups, and the backups without a readable manifest.
func (c *catalog) predecessors(id string) []string {
	ids := map[string]bool{}
	for other := range c.objects {
		m := c.manifests[other]
		if m == nil || m == c.ordered[len(c.ordered)-1] {
			ids[other] = true
		}
		if m != nil && m.Sequence == 0 {
			ids[m.Backup.Chain] = true
		}
	}
	delete(ids, id)
	return slices.Sorted(maps.Keys(ids))
}

// superseded reports whether a backup without a readable manifest is older than the newest backup.
func (c *catalog) superseded(id string) bool {
	if i := slices.Index(c.repo.expected, id); i >= 0 {
		return i < len(c.repo.expected)-1
	}
	if n := len(c.ordered); n > 0 && c.ordered[n-1].Sequence == 0 && id < c.ordered[n-1].Backup.ID {
		return true // an ID begins with the time, and nothing better is known
	}
	return c.followers[id] != 0 || slices.ContainsFunc(c.ordered, func(m *manifest) bool { return m.Backup.Parent == id })
}
