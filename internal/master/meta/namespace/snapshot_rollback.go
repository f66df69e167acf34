package namespace

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A rollback gives each key that was saved since the target snapshot the value that it has in that
// snapshot. These are ordinary changes, so all snapshots stay as they are. Between two batches the
// namespace is inconsistent, and clients wait.

const rollbackInProgress = "the volume is being rolled back to a snapshot"

// rollbackPhase is a step of a rollback. A rollback without buckets has only restoringKeys.
type rollbackPhase uint8

const (
	retiringLocked rollbackPhase = iota
	removingBuckets
	restoringKeys
	repairingObjects
	restoringBuckets
	endingRollback
)

// rollback is the record of a rollback in progress. It starts when its safety snapshot is ready.
type rollback struct {
	Target, Safety uint64
	Next           []byte // where the phase continues; for most phases, a key of the index of saved values
	Done           uint64 // keys so far
	Phase          rollbackPhase
	// Buckets is set if the volume or the target snapshot has a bucket. Now and Uptime are then as in NeedSnapshot.
	Buckets     bool
	Now, Uptime int64
}

// Fields implements key.Record. Version 2 is for a rollback with buckets.
func (r *rollback) Fields(c *wire.Codec) {
	version := uint8(1)
	if c.Reading() || r.Buckets {
		version = 2
	}
	r.Buckets = key.VersionSince(c, 1, version) == 2
	wire.U64(c, &r.Target)
	wire.U64(c, &r.Safety)
	wire.Blob(c, &r.Next, wire.IndexCursorMax)
	wire.U64(c, &r.Done)
	if !r.Buckets {
		r.Phase = restoringKeys
		return
	}
	wire.U8(c, &r.Phase)
	wire.I64(c, &r.Now)
	wire.I64(c, &r.Uptime)
}

// rollbackOp is the evaluation of a batch of a rollback.
type rollbackOp struct {
	snapshotOp
	*rollback
	id  ashlar.VolumeID
	vol *Volume
}

// openRollback returns an evaluation without a record if the volume is not being rolled back.
func openRollback(tx key.Tx, env *Env, volume ashlar.VolumeID) (o rollbackOp, err error) {
	o = rollbackOp{snapshotOp: (&op{tx: tx, env: env, cred: &ashlar.Cred{Checked: true}, name: "roll back", done: true}).snapshots(), id: volume}
	r := new(rollback)
	if active, err := key.Load(tx, key.Rollback(volume), r); !active || err != nil {
		return o, err
	}
	if r.Buckets {
		if o.vol, err = o.volumeOf(&Inode{Volume: volume}); err != nil {
			return o, err
		}
	}
	r.Next, o.rollback = slices.Clone(r.Next), r
	return o, nil
}

// beginRollback stores the record of a rollback.
func (o snapshotOp) beginRollback(v *Volume, n *NeedSnapshot, safety uint64) error {
	buckets, err := o.involvesBuckets(n.Volume, v, n.Rollback)
	key.Store(o.tx, key.Rollback(n.Volume), &rollback{Target: n.Rollback, Safety: safety, Buckets: buckets, Now: n.Now, Uptime: n.Uptime})
	return err
}

// checkRollback refuses a rollback that could not be completed.
func (o snapshotOp) checkRollback(v *Volume, all []*Snapshot, n *NeedSnapshot) error {
	target, err := o.findSnapshot(all, n.Rollback, SnapshotReady)
	if err != nil {
		return err
	}
	if target.Session != 0 {
		return o.reject(ashlar.Invalid, "the snapshot is temporary")
	}
	buckets, err := o.involvesBuckets(n.Volume, v, target.ID)
	if buckets && err == nil {
		err = o.checkNoBucketRollback()
	}
	if err != nil {
		return err
	}
	names := []string{n.Name}
	for _, s := range all {
		names = append(names, s.Name, s.Directory)
	}
	dir := o.snapshotsOf(n.Volume).state.Dir
	for _, name := range names {
		if s, _, err := valueAt(o.tx, key.VersionedOf(key.Dentry(dir, name)), target.ID); err != nil {
			return err
		} else if s.Present {
			return o.reject(ashlar.Exist, fmt.Sprintf("the rollback would bring back the file /%s/%s, which is the name of a snapshot; delete that snapshot first", wire.SnapshotsDir, name))
		}
	}
	return nil
}

// Rollbacks returns the volumes that are being rolled back.
func Rollbacks(tx key.Tx) (volumes []ashlar.VolumeID) {
	lo, hi := key.Range(0, key.KindRollback)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		volumes = append(volumes, ashlar.VolumeID(key.Tail32(k, 0)))
		return true
	})
	return volumes
}

// RollbackStep is the result of a batch of a rollback.
type RollbackStep uint8

// The results.
const (
	RollbackEnded   RollbackStep = iota // it is complete, or has not started
	RollbackMore                        // the next batch can follow at once
	RollbackWaiting                     // a pending cut has to end first
)

// errCutPending interrupts a batch before it changes a file that is being cut.
var errCutPending = errors.New("a truncation or snapshot of the file is in progress")

// ContinueRollback restores up to limit keys. No client may hold a lease in the volume.
func ContinueRollback(tx key.Tx, env *Env, volume ashlar.VolumeID, limit int) (RollbackStep, error) {
	o, err := openRollback(tx, env, volume)
	if o.rollback == nil {
		return RollbackEnded, err
	}
	all, err := Snapshots(tx, volume)
	if err != nil || !slices.ContainsFunc(all, func(s *Snapshot) bool { return s.ID == o.Safety && s.Phase == SnapshotReady }) {
		return RollbackEnded, err
	}
	done, step := true, RollbackMore
	switch o.Phase {
	case retiringLocked:
		done, err = o.eachKey(limit, o.retireLocked)
	case removingBuckets:
		done, err = o.removeBuckets()
	case restoringKeys:
		done, err = o.eachKey(limit, o.restoreKey)
	case repairingObjects:
		done, err = o.eachKey(limit, o.repairObject)
	case restoringBuckets:
		done, err = o.restoreBuckets()
	case endingRollback:
		done, err = o.eachKey(limit, o.promoteLockedFolder)
	}
	switch {
	case errors.Is(err, errCutPending):
		step = RollbackWaiting
	case err != nil:
		return RollbackEnded, err
	case done && (o.Phase == endingRollback || !o.Buckets):
		return o.endRollback(volume)
	case done:
		o.Phase, o.Next = o.Phase+1, nil
	}
	key.Store(tx, key.Rollback(volume), o.rollback)
	return step, o.settle()
}

// nextKeys returns the next keys of the index of saved values. The range includes the safety snapshot, because
// background work goes on deleting files.
func (o rollbackOp) nextKeys(limit int) [][]byte {
	from := o.Next
	if len(from) == 0 {
		from = key.SavedIndex(o.id, o.Target, nil)
	}
	return indexed(o.tx, from, key.SavedIndex(o.id, o.Safety+1, nil), limit)
}

// eachKey applies a step to up to limit changed keys, and reports whether there were none left. A step subtracts
// the bytes that it writes from budget. It reports false if the budget did not suffice, and may be repeated.
func (o rollbackOp) eachKey(limit int, step func(v key.Versioned, budget *int) (complete bool, err error)) (done bool, err error) {
	keys, budget := o.nextKeys(limit), batchBytes
	for n := 0; n < len(keys) && budget > 0; n++ {
		if complete, err := step(key.SavedIndexKey(keys[n]), &budget); !complete {
			return false, err
		}
		o.Next, o.Done = append(keys[n], 0), o.Done+1
	}
	return len(keys) == 0, nil
}

// endRollback lets clients continue once all restored files that they have open have new layers.
func (o snapshotOp) endRollback(volume ashlar.VolumeID) (RollbackStep, error) {
	cuts, err := Cuts(o.tx, key.VolumePartition)
	if err != nil || slices.ContainsFunc(cuts, func(n *NeedCut) bool { return VolumeOfInode(o.tx, n.Inode) == volume }) {
		return RollbackWaiting, err
	}
	o.tx.Delete(key.Rollback(volume))
	return RollbackEnded, nil
}

// restoreKey gives a key its value in the target snapshot.
func (o rollbackOp) restoreKey(v key.Versioned, budget *int) (complete bool, err error) {
	if v.Kind() >= key.KindHold {
		err := o.restoreBucketKey(v, budget)
		return err == nil, err
	}
	owner, err := o.inodeAt(v.Owner(), o.Target)
	switch {
	case err != nil:
		return false, err
	case v.Kind() == key.KindInode && owner.Inode == nil:
		return o.removeNewer(v.Owner(), budget)
	case v.Kind() == key.KindInode:
		*budget -= 1024 + len(owner.Target)
		err := o.restoreInode(owner)
		return err == nil, err
	case owner.Inode == nil:
		return true, nil // removeNewer deletes it
	}
	past, _, err := valueAt(o.tx, v, o.Target)
	if err != nil {
		return false, err
	}
	o.dropSummaryOf(v)
	live, present := o.tx.Get(v.Key())
	*budget -= 3*len(v) + len(live) + len(past.Value)
	switch {
	case leadsToSnapshot(v.Kind(), live):
	case past.Present:
		o.set(v.Key(), past.Value)
	case present:
		o.unset(v.Key())
	}
	return true, nil
}

// dropSummaryOf deletes the summary of a directory entry that is about to change.
func (o rollbackOp) dropSummaryOf(v key.Versioned) {
	if v.Kind() != key.KindDentry {
		return
	}
	k := key.Summary(v.Owner(), v.Name())
	if _, ok := o.tx.Get(k); ok {
		o.tx.Delete(k)
	}
}

// removeNewer removes an inode that the snapshot lacks. It leaves an inode without a name or an index entry to its keeper.
func (o rollbackOp) removeNewer(ino ashlar.Inode, budget *int) (complete bool, err error) {
	i, err := loadInode(o.tx, ino)
	switch {
	case !o.contains(0, i):
		return err == nil, err
	case o.survives(ino) && hasName(i): // retireLocked has taken the names of such files (I-13)
		return false, ashlar.E(o.name, ashlar.NotOwner, key.String(key.Inode(ino)), errLockedRemoval)
	case o.survives(ino):
		return true, nil
	}
	for _, kind := range []key.Kind{key.KindDentry, key.KindCookie, key.KindLink} {
		lo, hi := key.Range64(kind, ino)
		var keys [][]byte
		o.tx.Scan(lo, hi, func(k, v []byte) bool {
			*budget -= 3*len(k) + len(v)
			keys = append(keys, slices.Clone(k))
			return *budget > 0
		})
		for _, k := range keys {
			o.dropSummaryOf(key.VersionedOf(k))
			o.unset(k)
		}
		if len(keys) > 0 && *budget <= 0 {
			return false, nil
		}
	}
	*budget -= 1024 + len(i.Target) + 64*len(i.Object.Layout.Segments)
	i.Attr.Nlink, i.Entries = 0, 0
	o.setHold(i, hold{})
	if o.env.Opens.IsOpen(ino) || Shared(o.tx, ino) {
		key.StoreMark(o.tx, key.Orphan(ino))
		o.put(i)
	} else {
		o.destroy(i)
	}
	return true, nil
}
