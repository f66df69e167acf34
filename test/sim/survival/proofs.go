package survival

import (
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// A disk that has lost the records of a file needs a proof that another replica has missed no change of
// it. A replica that is in sync needs none. Otherwise the disk's catalog has two: the epoch of the last
// change, and a content digest. Only the digest holds for a replica that has lost power. Without a proof,
// the chunk counts as destroyed. A crash can take the digest of a write that the other replica has
// received only outside the in-sync set.

// proofs are the faults that have taken such proofs.
type proofs struct {
	lostRecords []replica // files as a fault of their header or records has left them
	vanished    []replica // files that a power loss has removed from an in-sync replica
	failed      []Disk    // that have lost unsynced writes or their content, and may not be resynchronized yet
	noCatalog   []Disk    // whose damaged catalog may not be rebuilt yet
	inSync      map[ashlar.PGID][]Disk
	left        map[member]ashlar.Epoch // the epoch in which a replica has last left the in-sync set
	// alone has, for a replica that is not in sync, the files that another disk had changed without it when that disk crashed.
	alone map[member]map[diskFile]bool
}

type member struct {
	group ashlar.PGID
	disk  Disk
}

type diskFile struct {
	disk Disk
	name string
}

// SetInSync records the disks that the masters count as in sync for a group. The last call was for
// the epoch previous.
func (t *Tracker) SetInSync(g ashlar.PGID, previous ashlar.Epoch, disks []Disk) error {
	shrinks := false
	for _, d := range t.inSync[g] {
		if !slices.Contains(disks, d) {
			t.left[member{g, d}] = previous + 1
			shrinks = true
		}
	}
	for _, d := range disks {
		delete(t.alone, member{g, d})
	}
	t.inSync[g] = disks
	t.noteFailing(g)
	if shrinks {
		if err := t.checkOverwritten(g); err != nil {
			return err
		}
	}
	return t.checkProofsOf(func(r replica) bool { return r.group == g && slices.Contains(t.noCatalog, r.disk) })
}

// Crash records that the process of a disk has ended without a sync.
func (t *Tracker) Crash(d Disk) error {
	return errors.Join(t.doubtDigests(d), t.noteAlone(d), t.checkProofs())
}

// noteAlone adds the files of a disk that is crashing to alone.
func (t *Tracker) noteAlone(d Disk) error {
	names, err := t.inSyncFiles(d)
	for _, name := range names {
		p, _ := placeOf(name)
		changed, readErr := changedEpoch(d, name)
		err = errors.Join(err, readErr)
		for _, other := range t.disks() {
			if m := (member{p.group, other}); changed >= t.left[m] && !slices.Contains(t.inSync[p.group], other) {
				if t.alone[m] == nil {
					t.alone[m] = map[diskFile]bool{}
				}
				t.alone[m][diskFile{d, name}] = true
			}
		}
	}
	return err
}

// changedEpoch returns the epoch in the header of a chunk file. An unreadable header counts as zeroed.
func changedEpoch(d Disk, name string) (ashlar.Epoch, error) {
	fsys, dir := d.Chunks()
	f, err := fsys.Open(dir + "/" + name)
	if err != nil {
		return 0, err
	}
	var b [8]byte
	_, err = ReadAround(f, b[:], changedAt, 0)
	return ashlar.Epoch(le.Uint64(b[:])), errors.Join(err, f.Close())
}

// LoseCatalog records damage of a disk's catalog.
func (t *Tracker) LoseCatalog(d Disk) error {
	t.noCatalog = append(t.noCatalog, d)
	return errors.Join(t.doubtDigests(d), t.noteOneSided(d), t.noteVanished(d), t.checkProofs())
}

// inSyncFiles lists the files of a disk's in-sync replicas.
func (t *Tracker) inSyncFiles(d Disk) ([]string, error) {
	return listChunks(d, func(g ashlar.PGID) bool { return slices.Contains(t.inSync[g], d) })
}

// LosePower is Fail for a power loss. It records the unsynced files that the fault removes.
func (t *Tracker) LosePower(d Disk, fault func() error) error {
	before, err := t.inSyncFiles(d)
	err = errors.Join(err, t.Fail(d, fault))
	after, lerr := t.inSyncFiles(d)
	for _, name := range before {
		if p, ok := placeOf(name); ok && !slices.Contains(after, name) {
			t.vanished = append(t.vanished, replica{chunkFile: new(chunkFile), place: p, disk: d, name: name})
		}
	}
	return errors.Join(err, lerr, t.noteTornBlocks(d), t.noteSoleCopies(d, after))
}

// noteSoleCopies records the files of a disk that has lost power, unless another in-sync replica has them.
func (t *Tracker) noteSoleCopies(d Disk, names []string) (err error) {
	for _, other := range t.disks() {
		if other != d && len(names) > 0 {
			theirs, lerr := t.inSyncFiles(other)
			names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(theirs, name) })
			err = errors.Join(err, lerr)
		}
	}
	t.soleCopies = append(t.soleCopies, names...)
	return err
}

// noteVanished counts a vanished file as lost once every in-sync replica has lost it and its catalog. Only these
// catalogs showed that it had no synced write, which the other replicas would have missed.
func (t *Tracker) noteVanished(d Disk) error {
	own, err := t.inSyncFiles(d)
	for _, r := range t.vanished {
		upToDate := func(other Disk) bool { // the masters vouch for such a replica
			m := member{r.group, other}
			return t.left[m] != 0 && len(t.alone[m]) == 0 && !slices.Contains(t.failed, other)
		}
		if r.disk == d && t.forgottenByAllInSync(r) && !slices.Contains(own, r.name) && !slices.ContainsFunc(t.disks(), upToDate) {
			t.lostRecords = append(t.lostRecords, r)
		}
	}
	return err
}

// forgottenByAllInSync reports whether a file has vanished from an in-sync replica, and each other in-sync
// machine has lost it too, and also the catalog of its disk.
func (t *Tracker) forgottenByAllInSync(r replica) bool {
	remembers := func(d Disk) bool {
		return d.Host() != r.disk.Host() && !slices.ContainsFunc(t.vanished, func(v replica) bool {
			return v.name == r.name && v.disk.Host() == d.Host() && slices.Contains(t.noCatalog, v.disk)
		})
	}
	return slices.Contains(t.inSync[r.group], r.disk) && !slices.ContainsFunc(t.inSync[r.group], remembers)
}

// onlyInSync reports whether only the machine of a disk is in sync for a group. inSync lists all disks of a machine.
func (t *Tracker) onlyInSync(g ashlar.PGID, d Disk) bool {
	elsewhere := func(other Disk) bool { return other.Host() != d.Host() }
	return slices.Contains(t.inSync[g], d) && !slices.ContainsFunc(t.inSync[g], elsewhere)
}

// noteOneSided counts the files as lost that an interrupted write has created only on another replica, which is
// in sync or syncing. Without its catalog, a disk cannot tell these from files that it has lost.
func (t *Tracker) noteOneSided(d Disk) error {
	own, err := t.inSyncFiles(d)
	groups := map[ashlar.PGID]bool{}
	for _, name := range own {
		p, _ := placeOf(name)
		groups[p.group] = true
	}
	for _, other := range t.disks() {
		theirs, lerr := listChunks(other, func(g ashlar.PGID) bool { return groups[g] })
		for _, name := range theirs {
			p, ok := placeOf(name)
			if !ok || slices.Contains(own, name) {
				continue
			}
			received := slices.Contains(t.inSync[p.group], other)
			if !received && t.onlyInSync(p.group, d) {
				changed, readErr := changedEpoch(other, name)
				received, err = changed >= t.left[member{p.group, other}], errors.Join(err, readErr)
			}
			if received {
				t.lostRecords = append(t.lostRecords, replica{chunkFile: new(chunkFile), place: p, disk: d, name: name})
			}
		}
		err = errors.Join(err, lerr)
	}
	return err
}

// Resynchronized says that all replicas are in sync, and that all catalogs are complete.
func (t *Tracker) Resynchronized() {
	t.failed, t.noCatalog, t.vanished, t.digestsInDoubt = nil, nil, nil, nil
	clear(t.alone)
	clear(t.torn)
}

// canProve reports whether the disk that has lost a file's records can know that another disk is current.
func (t *Tracker) canProve(lost replica, other Disk) bool {
	if slices.Contains(t.noCatalog, lost.disk) {
		return !slices.Contains(t.failed, other) && slices.Contains(t.inSync[lost.group], other)
	}
	return !t.writtenWithout(lost, other)
}

// writtenWithout reports whether the disk of a lost file has crashed after it changed that file without another disk.
func (t *Tracker) writtenWithout(lost replica, other Disk) bool {
	return t.alone[member{lost.group, other}][diskFile{lost.disk, lost.name}]
}

// checkProofs destroys the chunks whose lost records no proof can bring back.
func (t *Tracker) checkProofs() error { return t.checkProofsOf(func(replica) bool { return true }) }

func (t *Tracker) checkProofsOf(affected func(replica) bool) error {
	for _, lost := range t.lostRecords {
		whole := Block{lost.place, wholeChunk}
		unproven := func(d Disk) bool { return d != lost.disk && !t.canProve(lost, d) }
		if !affected(lost) || t.Destroyed(whole) || !slices.ContainsFunc(t.disks(), unproven) {
			continue
		}
		now, err := t.read(t.disks(), []place{lost.place})
		if err != nil {
			return err
		}
		same := slices.DeleteFunc(now, func(r replica) bool { return r.name != lost.name })
		reliable := func(r replica) bool {
			if r.disk == lost.disk {
				return r.metadata != lost.metadata && r.unreadable() == nil // it was repaired
			}
			return t.canProve(lost, r.disk)
		}
		other := func(r replica) bool { return r.disk != lost.disk }
		if slices.ContainsFunc(same, other) && !slices.ContainsFunc(same, reliable) {
			t.destroy(whole)
			if slices.ContainsFunc(same, func(r replica) bool { return t.writtenWithout(lost, r.disk) }) && t.OnCrashLoss != nil {
				t.OnCrashLoss()
			}
		}
	}
	return nil
}
