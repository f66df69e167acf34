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

// rollback is the record of a rollback in progress. It starts when its safety snapshot is ready.
type rollback struct {
	Target, Safety uint64
	Next           []byte // the key of the index of saved values to continue from
	Done           uint64 // keys so far
}

// Fields implements key.Record.
func (r *rollback) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &r.Target)
	wire.U64(c, &r.Safety)
	wire.Blob(c, &r.Next, 2*ashlar.NameMax)
	wire.U64(c, &r.Done)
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
	if err := o.buckets().checkNoBuckets(n.Volume, v.Name); errors.Is(err, ashlar.Busy) {
		return ashlar.E(o.name, ashlar.Busy, v.Name, errors.New("the volume holds an S3 bucket, whose versions and object locks a rollback would bypass; copy the files back with `ashlar snapshot restore`"))
	} else if err != nil {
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
	o := &op{tx: tx, env: env, cred: &ashlar.Cred{Checked: true}, name: "roll back", done: true}
	var r rollback
	if active, err := key.Load(tx, key.Rollback(volume), &r); !active {
		return RollbackEnded, err
	}
	all, err := Snapshots(tx, volume)
	if err != nil || !slices.ContainsFunc(all, func(s *Snapshot) bool { return s.ID == r.Safety && s.Phase == SnapshotReady }) {
		return RollbackEnded, err
	}
	if r.Next = slices.Clone(r.Next); len(r.Next) == 0 {
		r.Next = key.SavedIndex(volume, r.Target, nil)
	}
	// The range includes the safety snapshot, because background work goes on deleting files.
	keys := indexed(tx, r.Next, key.SavedIndex(volume, r.Safety+1, nil), limit)
	if len(keys) == 0 {
		return o.snapshots().endRollback(volume)
	}
	step, budget := RollbackMore, batchBytes
	for n := 0; n < len(keys) && budget > 0; n++ {
		complete, err := o.snapshots().restoreKey(key.SavedIndexKey(keys[n]), r.Target, &budget)
		if errors.Is(err, errCutPending) {
			step = RollbackWaiting
		} else if err != nil {
			return RollbackEnded, err
		}
		if !complete {
			break
		}
		r.Next, r.Done = append(keys[n], 0), r.Done+1
	}
	key.Store(tx, key.Rollback(volume), &r)
	return step, o.settle()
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

// restoreKey gives a key its value in a snapshot, and subtracts the bytes written from budget. It may be
// repeated. It reports false if the budget did not suffice.
func (o snapshotOp) restoreKey(v key.Versioned, snapshot uint64, budget *int) (complete bool, err error) {
	owner, err := o.inodeAt(v.Owner(), snapshot)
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
	past, _, err := valueAt(o.tx, v, snapshot)
	if err != nil {
		return false, err
	}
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

// removeNewer removes an inode that the snapshot lacks. It leaves an inode without a name to its keeper.
func (o snapshotOp) removeNewer(ino ashlar.Inode, budget *int) (complete bool, err error) {
	i, err := loadInode(o.tx, ino)
	if !hasName(i) {
		return err == nil, err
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
			o.unset(k)
		}
		if len(keys) > 0 && *budget <= 0 {
			return false, nil
		}
	}
	*budget -= 1024 + len(i.Target) + 64*len(i.Object.Layout.Segments)
	i.Attr.Nlink, i.Entries = 0, 0
	if o.env.Opens.IsOpen(ino) || Shared(o.tx, ino) {
		key.StoreMark(o.tx, key.Orphan(ino))
		o.put(i)
	} else {
		o.destroy(i)
	}
	return true, nil
}

// versionGap separates the version of a deleted file that returns from all versions that it has had.
const versionGap = 1 << 32

// restoreInode gives the live volume an inode of a snapshot. Its version and its ctime rise, so that
// every cache notices the change.
func (o snapshotOp) restoreInode(past pastInode) error {
	ino := past.Attr.Inode
	now, err := o.inodeAt(ino, 0)
	if err != nil || now.Inode != nil && now.data == past.data && past.Xattrs == 0 && sameInSnapshots(now.Inode, past.Inode) {
		return err
	}
	live, err := loadInode(o.tx, ino)
	if err != nil {
		return err
	}
	i := *past.Inode
	if i.Attr.Type == ashlar.TypeFile {
		if err := o.restoreData(&i, past, live); err != nil {
			return err
		}
	}
	o.in(&i)
	var deletion *trashEntry // has the quota of a deleted directory
	if live != nil && live.Attr.Type == ashlar.TypeDir && live.Attr.Nlink == 0 && o.quota().heads(live) == nil {
		deletion = o.trash().lastEntry(live)
	}
	if live == nil {
		i.Attr.Version += versionGap
		o.tx.Delete(key.LeftXattrs(ino))
	} else {
		o.replaceLive(&i, live)
	}
	o.add(i.Attr.Project, 1, bytesOf(&i))
	i.Attr.Version++
	o.stamp(&i)
	if i.Attr.Type == ashlar.TypeDir {
		if state := &o.snapshotsOf(i.Volume).state; state.Dir == ino {
			i.Entries += uint64(state.Entries)
			i.Attr.Nlink += state.Subdirs
		}
		o.quota().mark(&i, i.Attr.Project) // its entries may have come from under another quota
		o.summaries().endSummarized(ino)
	}
	if deletion != nil {
		o.trash().restoreQuota(deletion, &i)
	}
	o.put(&i)
	return o.renewLayer(&i, live)
}

// replaceLive carries the fields that snapshots do not keep over to a restored inode, and stops counting the old one.
func (o snapshotOp) replaceLive(i, live *Inode) {
	a, uncounted := &i.Attr, o.trash().leaveTrash(live)
	a.Version, a.Ctime = max(a.Version, live.Attr.Version), max(a.Ctime, live.Attr.Ctime)
	a.Flags |= live.Attr.Flags & liveFlags
	i.NextCookie = max(i.NextCookie, live.NextCookie)
	if live.Attr.Nlink == 0 {
		o.tx.Delete(key.Orphan(a.Inode))
	}
	a.Project = live.Attr.Project
	if !uncounted {
		o.add(a.Project, -1, -bytesOf(live))
	}
}

// restoreData gives a restored file its layer. The file then shares the layer with the snapshot.
func (o snapshotOp) restoreData(i *Inode, past pastInode, live *Inode) error {
	var holder *Inode
	if past.data != 0 {
		owner, err := o.dataOwner(past)
		if err != nil {
			return err
		}
		if !IsHolder(owner) {
			i.Object, i.Cutting = owner.Object, owner.Cutting
			return nil
		}
		holder = owner
	}
	if live != nil && live.Cutting || holder != nil && holder.Cutting {
		return errCutPending
	}
	if live != nil {
		if kept, err := o.keepInTrash(live); err != nil {
			return err
		} else if !kept {
			o.discard(live)
		}
	}
	if holder == nil {
		id, err := key.Next(o.tx, key.VolumePartition, key.CounterID)
		i.Object.Layer = ashlar.InPartition[ashlar.LayerID](key.VolumePartition, id)
		return err
	}
	i.Object = holder.Object
	o.tx.Delete(key.Inode(past.data))
	key.StoreNumber(o.tx, key.SharedData(i.Attr.Inode), past.data)
	return o.setHead(i.Object.Layer, i.Attr.Inode)
}

// keepInTrash is called before a rollback replaces the data of a file. If the file is in the trash and no
// snapshot has that data, the data and the trash entry pass to a new inode. It reports whether they did.
func (o snapshotOp) keepInTrash(live *Inode) (bool, error) {
	m, marked := o.trash().markOf(live.Attr.Inode)
	if !marked || !hasData(live) || o.sharesData(live) {
		return false, o.damage
	}
	e := o.trash().entryOf(live.Volume, m.Entry)
	if e == nil {
		return false, o.damage
	}
	id, err := key.Next(o.tx, key.VolumePartition, key.CounterID)
	if err != nil {
		return false, err
	}
	if o.in(live); o.trash().unmarkTrashed(live, m) {
		o.add(live.Attr.Project, 1, bytesOf(live)) // it counts like an orphan until it is replaced
	}
	kept := *live
	kept.Attr.Inode, kept.Xattrs = key.Live(ashlar.Inode(id)), 0
	kept.Attr.Flags &^= liveFlags | ashlar.HasACL | ashlar.HasCapability
	o.copySomeXattrs(live, &kept)
	o.add(kept.Attr.Project, 1, bytesOf(&kept))
	e.Inode = kept.Attr.Inode
	key.Store(o.tx, key.TrashEntry(live.Volume, e.id), e)
	key.Store(o.tx, key.Trashed(e.Inode), &trashMark{Entry: e.id})
	o.trash().trashOrDestroy(&kept)
	return true, o.setHead(kept.Object.Layer, e.Inode)
}

// copySomeXattrs copies as many extended attributes as a batch can hold. Access control lists sort early.
func (o snapshotOp) copySomeXattrs(from, to *Inode) {
	lo, hi := key.Range64(key.KindXattr, from.Attr.Inode)
	size := 0
	for _, k := range indexed(o.tx, lo, hi, XattrsMax) {
		value, _ := o.tx.Get(k)
		if size += len(k) + len(value); size > 2*batchBytes {
			return
		}
		name := key.VersionedOf(k).Name()
		o.set(key.Xattr(to.Attr.Inode, name), slices.Clone(value))
		to.Xattrs++
		if to.Attr.Flags |= aclFlags[name]; name == capability {
			to.Attr.Flags |= ashlar.HasCapability
		}
	}
}

// renewLayer begins a freeze if an open file has got an older layer. A client that has the file open
// accepts only a layer with a higher number.
func (o snapshotOp) renewLayer(i, old *Inode) error {
	if old == nil || i.Attr.Type != ashlar.TypeFile || i.Object.Layer >= old.Object.Layer || !o.env.Opens.IsOpen(i.Attr.Inode) {
		return nil
	}
	return BeginCut(o.tx, newFreeze(i, i.Object.Gen+1, nil))
}
