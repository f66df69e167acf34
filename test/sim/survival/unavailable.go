package survival

import (
	"slices"

	"github.com/ashlarfs/ashlar"
)

// unavailable records the blocks that may be unreadable for a while although no fault has damaged them.
// That takes a fault on every in-sync replica, so a single failure explains no read error.
type unavailable struct {
	torn         blockSet
	failingHosts map[string]bool
	failing      map[ashlar.PGID]bool
}

// Torn reports whether a block was invalid after all its in-sync replicas had lost power. Resynchronized resets that.
func (t *Tracker) Torn(b Block) bool { return t.torn.has(b) }

// noteTornBlocks examines the groups whose last in-sync replica with power was on d.
func (t *Tracker) noteTornBlocks(d Disk) error {
	hasPower := func(other Disk) bool { return !slices.Contains(t.failed, other) }
	for _, other := range t.disks() {
		names, err := listChunks(other, func(g ashlar.PGID) bool {
			return slices.Contains(t.inSync[g], d) && slices.Contains(t.inSync[g], other) && !slices.ContainsFunc(t.inSync[g], hasPower)
		})
		if err != nil {
			return err
		}
		fsys, dir := other.Chunks()
		for _, name := range names {
			p, _ := placeOf(name) // the header of any other file counts as invalid
			c, err := t.decoder.decode(fsys, dir+"/"+name, p)
			if err != nil {
				return err
			}
			for _, off := range c.unreadable() {
				t.torn[Block{p, off}] = true
			}
		}
	}
	return nil
}

// FailReads records that a disk fails all reads, or returns wrong bits.
func (t *Tracker) FailReads(d Disk) {
	t.failingHosts[d.Host()] = true
	for g := range t.inSync {
		t.noteFailing(g)
	}
}

func (t *Tracker) noteFailing(g ashlar.PGID) {
	if len(t.inSync[g]) > 0 && !slices.ContainsFunc(t.inSync[g], func(d Disk) bool { return !t.failingHosts[d.Host()] }) {
		t.failing[g] = true
	}
}

// ReadsFailed reports whether a block was ever in sync only on machines that had failed reads by then.
func (t *Tracker) ReadsFailed(b Block) bool { return t.failing[b.group] }
