package survival

import (
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// A disk that has lost the records of a file needs a proof that another replica has missed no change of
// it. Its catalog has two: the epoch of the last change, and a content digest. Only the digest holds for a
// replica that has lost power. Without a proof, the case is undecidable and the chunk counts as destroyed.

// proofs are the faults that have taken such proofs.
type proofs struct {
	lostRecords []replica // files as a fault of their header or records has left them
	failed      []Disk    // that have lost power or their content, and may not be resynchronized yet
	noCatalog   []Disk    // whose damaged catalog may not be rebuilt yet
	upgrading   bool
	undigested  map[string]bool // the files from before the end of the upgrade
}

// BeginUpgrade says that the disks store no content digests yet.
func (t *Tracker) BeginUpgrade() { t.upgrading = true }

// FinishUpgrade says that new files get content digests from now on.
func (t *Tracker) FinishUpgrade() (err error) {
	t.upgrading, t.undigested = false, map[string]bool{}
	for _, d := range t.disks() {
		names, lerr := listChunks(d, func(ashlar.PGID) bool { return true })
		for _, name := range names {
			t.undigested[name] = true
		}
		err = errors.Join(err, lerr)
	}
	return err
}

// LoseCatalog records damage of a disk's catalog.
func (t *Tracker) LoseCatalog(d Disk) error {
	t.noCatalog = append(t.noCatalog, d)
	return t.checkProofs()
}

// Resynchronized says that all replicas are in sync, and that all catalogs are complete.
func (t *Tracker) Resynchronized() { t.failed, t.noCatalog = nil, nil }

// checkProofs destroys the chunks whose lost records no proof can bring back.
func (t *Tracker) checkProofs() error {
	unproven := slices.DeleteFunc(slices.Clone(t.lostRecords), func(r replica) bool {
		return t.Destroyed(Block{r.place, wholeChunk}) || !slices.Contains(t.noCatalog, r.disk) && !t.upgrading && !t.undigested[r.name]
	})
	if len(unproven) == 0 {
		return nil
	}
	now, err := t.read(t.disks(), t.watched)
	for _, lost := range unproven {
		same := slices.DeleteFunc(slices.Clone(now), func(r replica) bool { return r.name != lost.name })
		reliable := func(r replica) bool {
			if r.disk == lost.disk {
				return r.metadata != lost.metadata && r.unreadable() == nil // it was repaired
			}
			return !slices.Contains(t.failed, r.disk) && !slices.Contains(t.noCatalog, lost.disk)
		}
		if len(same) > 0 && !slices.ContainsFunc(same, reliable) {
			t.destroy(Block{lost.place, wholeChunk})
		}
	}
	return err
}
