package survival

import (
	"slices"

	"github.com/ashlarfs/ashlar"
)

// A client's write can replace all intact copies of a block before it reaches the damaged copy. If the replicas
// with that write then fail, the group continues with the old version, which no disk has. The product must
// not use the new version, because a client may have read the old one since the failure.

// lostCopy is a block that a fault has changed while another file still had its bytes.
type lostCopy struct {
	Block
	file      replica   // before the fault
	remaining []replica // all files at the place after the fault
}

// checkOverwritten runs when a replica has left the in-sync set. It destroys the blocks whose only valid
// version is a newer one outside that set.
func (t *Tracker) checkOverwritten(g ashlar.PGID) error {
	for _, c := range t.lostCopies {
		if c.group != g || t.Destroyed(c.Block) {
			continue
		}
		now, err := t.read(t.disks(), []place{c.place})
		if err != nil {
			return err
		}
		var missedWrite, writtenElsewhere, survives bool
		for _, r := range now {
			valid := !r.invalid && !slices.Contains(r.unreadable(), c.offset)
			switch {
			case r.preserves(c.file, c.Block):
				survives = true
			case r.name != c.file.name:
			case !slices.Contains(t.inSync[g], r.disk): // a syncing replica receives writes too
				writtenElsewhere = writtenElsewhere || valid && c.isNewIn(r)
			case valid:
				survives = true
			case r.disk == c.file.disk:
				missedWrite = c.isRecordedIn(r)
			}
		}
		if missedWrite && writtenElsewhere && !survives {
			t.destroy(c.Block)
		}
	}
	return nil
}

// isNewIn reports whether a file has bytes that no repair, resynchronization or merge can have copied from an older version.
func (c lostCopy) isNewIn(r replica) bool {
	_, stored := r.blocks[c.offset]
	return stored && !slices.ContainsFunc(c.remaining, func(old replica) bool { return old.preserves(r, c.Block) })
}

// isRecordedIn reports whether a file still has the fingerprint from before the fault.
func (c lostCopy) isRecordedIn(r replica) bool {
	at := c.offset - dataStart(c.file.chunkSize)
	was, ok := c.file.records[at/regionSize]
	is, i := r.records[at/regionSize], at%regionSize/blockSize
	return ok && at >= 0 && was.state(int(i)) == stateData && is.sums[i] == was.sums[i] && is.hashes[i] == was.hashes[i]
}
