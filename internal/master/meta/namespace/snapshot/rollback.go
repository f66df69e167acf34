package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A rollback gives each key that was saved since the target snapshot the value that it has in that
// snapshot. These are ordinary changes, so all snapshots stay as they are. Between two batches the
// namespace is inconsistent, and clients wait.

// rollbackOp is the evaluation of a batch of a rollback.
type rollbackOp struct {
	ns *namespace.Op
	*namespace.Rollback
	id      ashlar.VolumeID
	buckets bucket.Rollback
}

// openRollback returns an evaluation without a record if the volume is not being rolled back.
func openRollback(tx key.Tx, env *namespace.Env, volume ashlar.VolumeID) (o rollbackOp, err error) {
	o = rollbackOp{ns: &namespace.Op{Tx: tx, Env: env, Cred: &ashlar.Cred{Checked: true}, Name: "roll back", IgnoreQuotas: true, Buckets: bucket.FileHooks{}}, id: volume}
	r := new(namespace.Rollback)
	if active, err := key.Load(tx, key.Rollback(volume), r); !active || err != nil {
		return o, err
	}
	if o.buckets, err = bucket.OpenRollback(o.ns, volume, r); err != nil {
		return o, err
	}
	r.Next, o.Rollback = slices.Clone(r.Next), r
	return o, nil
}

// beginRollback stores the record of a rollback.
func beginRollback(o *namespace.Op, v *namespace.Volume, n *NeedSnapshot, safety uint64) error {
	buckets, err := bucket.InvolvedInRollback(o, n.Volume, v, n.Rollback)
	key.Store(o.Tx, key.Rollback(n.Volume), &namespace.Rollback{Target: n.Rollback, Safety: safety, Buckets: buckets, Now: n.Now, Uptime: n.Uptime})
	return err
}

// checkRollback refuses a rollback that could not be completed.
func checkRollback(o *namespace.Op, v *namespace.Volume, all []*namespace.Snapshot, n *NeedSnapshot) error {
	target, err := findSnapshot(o, all, n.Rollback, namespace.SnapshotReady)
	if err != nil {
		return err
	}
	if target.Session != 0 {
		return o.Reject(ashlar.Invalid, "the snapshot is temporary")
	}
	buckets, err := bucket.InvolvedInRollback(o, n.Volume, v, target.ID)
	if buckets && err == nil {
		err = bucket.CheckNoRollback(o)
	}
	if err != nil {
		return err
	}
	names := []string{n.Name}
	for _, s := range all {
		names = append(names, s.Name, s.Directory)
	}
	dir := o.Snapshots().State(n.Volume).Dir
	for _, name := range names {
		if value, err := o.Snapshots().ValueAt(key.VersionedOf(key.Dentry(dir, name)), target.ID); err != nil {
			return err
		} else if value != nil {
			return o.Reject(ashlar.Exist, fmt.Sprintf("the rollback would bring back the file /%s/%s, which is the name of a snapshot; delete that snapshot first", wire.SnapshotsDir, name))
		}
	}
	return nil
}

// RollbackStep is the result of a batch of a rollback.
type RollbackStep uint8

// The results.
const (
	RollbackEnded   RollbackStep = iota // it is complete, or has not started
	RollbackMore                        // the next batch can follow at once
	RollbackWaiting                     // a pending layer change has to end first
)

// ContinueRollback restores up to limit keys. No client may hold a lease in the volume.
func ContinueRollback(tx key.Tx, env *namespace.Env, volume ashlar.VolumeID, limit int) (RollbackStep, error) {
	o, err := openRollback(tx, env, volume)
	if o.Rollback == nil {
		return RollbackEnded, err
	}
	all, err := namespace.Snapshots(tx, volume)
	if err != nil || !slices.ContainsFunc(all, func(s *namespace.Snapshot) bool { return s.ID == o.Safety && s.Phase == namespace.SnapshotReady }) {
		return RollbackEnded, err
	}
	done, step := true, RollbackMore
	switch o.Phase {
	case namespace.RetiringLocked:
		done, err = o.eachKey(limit, o.buckets.RetireLocked)
	case namespace.RemovingBuckets:
		done, err = o.buckets.RemoveBuckets()
	case namespace.RestoringKeys:
		done, err = o.eachKey(limit, o.restoreKey)
	case namespace.RepairingObjects:
		done, err = o.eachKey(limit, o.buckets.RepairObject)
	case namespace.RestoringBuckets:
		done, err = o.buckets.RestoreBuckets()
	case namespace.EndingRollback:
		done, err = o.eachKey(limit, o.buckets.PromoteLockedFolder)
	}
	switch {
	case errors.Is(err, namespace.ErrLayerChanging):
		step = RollbackWaiting
	case err != nil:
		return RollbackEnded, err
	case done && (o.Phase == namespace.EndingRollback || !o.Buckets):
		return endRollback(o.ns, volume)
	case done:
		o.Phase, o.Next = o.Phase+1, nil
	}
	key.Store(tx, key.Rollback(volume), o.Rollback)
	return step, o.ns.Finish()
}

// nextKeys returns the next keys of the index of saved values. The range includes the safety snapshot, because
// background work goes on deleting files.
func (o rollbackOp) nextKeys(limit int) [][]byte {
	from := o.Next
	if len(from) == 0 {
		from = key.SavedIndex(o.id, o.Target, nil)
	}
	return namespace.ScanKeys(o.ns.Tx, from, key.SavedIndex(o.id, o.Safety+1, nil), limit)
}

// eachKey applies a step to up to limit changed keys, and reports whether there were none left. A step subtracts
// the bytes that it writes from budget. It reports false if the budget did not suffice, and may be repeated.
func (o rollbackOp) eachKey(limit int, step func(v key.Versioned, budget *int) (complete bool, err error)) (done bool, err error) {
	keys, budget := o.nextKeys(limit), namespace.BatchBytes
	for n := 0; n < len(keys) && budget > 0; n++ {
		if complete, err := step(key.SavedIndexKey(keys[n]), &budget); !complete {
			return false, err
		}
		o.Next, o.Done = append(keys[n], 0), o.Done+1
	}
	return len(keys) == 0, nil
}

// endRollback lets clients continue once all restored files that they have open have new layers.
func endRollback(o *namespace.Op, volume ashlar.VolumeID) (RollbackStep, error) {
	changes, err := namespace.LayerChanges(o.Tx, key.VolumePartition)
	if err != nil || slices.ContainsFunc(changes, func(n *namespace.NeedLayerChange) bool { return namespace.VolumeOfInode(o.Tx, n.Inode) == volume }) {
		return RollbackWaiting, err
	}
	o.Tx.Delete(key.Rollback(volume))
	return RollbackEnded, nil
}

// restoreKey gives a key its value in the target snapshot.
func (o rollbackOp) restoreKey(v key.Versioned, budget *int) (complete bool, err error) {
	if v.Kind() >= key.KindProtection {
		err := o.buckets.RestoreKey(v, budget)
		return err == nil, err
	}
	owner, err := o.ns.Snapshots().InodeAt(v.Owner(), o.Target)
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
	past, err := o.ns.Snapshots().ValueAt(v, o.Target)
	if err != nil {
		return false, err
	}
	o.dropSummaryOf(v)
	live, present := o.ns.Tx.Get(v.Key())
	*budget -= 3*len(v) + len(live) + len(past)
	switch {
	case namespace.LeadsToSnapshot(v.Kind(), live):
	case past != nil:
		o.ns.SetKey(v.Key(), past)
	case present:
		o.ns.DeleteKey(v.Key())
	}
	return true, nil
}

// dropSummaryOf deletes the summary of a directory entry that is about to change.
func (o rollbackOp) dropSummaryOf(v key.Versioned) {
	if v.Kind() != key.KindDentry {
		return
	}
	k := key.Summary(v.Owner(), v.Name())
	if _, ok := o.ns.Tx.Get(k); ok {
		o.ns.Tx.Delete(k)
	}
}

// removeNewer removes an inode that the snapshot lacks. It leaves an inode without a name or an index entry to its keeper.
func (o rollbackOp) removeNewer(ino ashlar.Inode, budget *int) (complete bool, err error) {
	i, err := namespace.LoadInode(o.ns.Tx, ino)
	switch {
	case !o.ns.Snapshots().Contains(0, i):
		return err == nil, err
	case o.buckets.Survives(ino) && namespace.HasName(i): // RetireLocked has taken the names of such files (I-13)
		return false, ashlar.E(o.ns.Name, ashlar.NotOwner, key.String(key.Inode(ino)), errLockedRemoval)
	case o.buckets.Survives(ino):
		return true, nil
	}
	for _, kind := range []key.Kind{key.KindDentry, key.KindCookie, key.KindLink} {
		lo, hi := key.Range64(kind, ino)
		var keys [][]byte
		o.ns.Tx.Scan(lo, hi, func(k, v []byte) bool {
			*budget -= 3*len(k) + len(v)
			keys = append(keys, slices.Clone(k))
			return *budget > 0
		})
		for _, k := range keys {
			o.dropSummaryOf(key.VersionedOf(k))
			o.ns.DeleteKey(k)
		}
		if len(keys) > 0 && *budget <= 0 {
			return false, nil
		}
	}
	*budget -= 1024 + len(i.Target) + 64*len(i.Object.Layout.Segments)
	i.Attr.Nlink, i.Entries = 0, 0
	o.ns.SetProtection(i, namespace.Protection{})
	if o.ns.Env.Opens.IsOpen(ino) || namespace.Shared(o.ns.Tx, ino) {
		key.StoreMark(o.ns.Tx, key.Orphan(ino))
		o.ns.Put(i)
	} else {
		o.ns.Destroy(i)
	}
	return true, nil
}

// checkedAtOnce is the number of keys that CheckRollback reads at a time.
const checkedAtOnce = 1024

// CheckRollback refuses a rollback that has begun, if it would remove a locked version or take the name of
// another volume's bucket. It reads all changes since the target snapshot, and so runs outside the evaluator.
func CheckRollback(tx key.Tx, volume ashlar.VolumeID) error {
	o, err := openRollback(tx, &namespace.Env{}, volume)
	if o.Rollback == nil || !o.Buckets {
		return err
	}
	for keys := o.nextKeys(checkedAtOnce); len(keys) > 0; keys = o.nextKeys(checkedAtOnce) {
		for _, k := range keys {
			if err := o.buckets.CheckLocked(key.SavedIndexKey(k)); err != nil {
				return err
			}
			o.Next = append(k, 0)
		}
	}
	return cmp.Or(o.buckets.CheckNames(), o.ns.Damage)
}

var errLockedRemoval = errors.New("the rollback would remove a locked object")
