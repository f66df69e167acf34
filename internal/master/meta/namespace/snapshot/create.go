package snapshot

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// NeedSnapshot is the error of a valid request for a snapshot that has not been taken yet. The leader
//
//  1. commits Prepare and CopyForSnapshot;
//  2. recalls the exclusive leases of the volume, and commits Begin while there are none;
//  3. has the chunkservers sync the data, and calls CheckRollback;
//  4. evaluates the request again with Env.Sealed, or commits Abandon.
type NeedSnapshot struct {
	wire.CreateSnapshot
	Session ashlar.SessionID
	Client  ashlar.Incarnation
	// Rollback is the ID of the snapshot that the volume then returns to, or 0.
	Rollback uint64
	// Now and Uptime are the time of the request, on the two clocks of object lock.
	Now, Uptime int64
}

func (*NeedSnapshot) Error() string { return "the snapshot has not been taken yet" }

// Unwrap makes a NeedSnapshot that reaches a client a refusal to be retried.
func (*NeedSnapshot) Unwrap() error { return ashlar.NotReady }

// createSnapshot evaluates wire.CreateSnapshot and wire.RollbackSnapshot.
func createSnapshot(o *namespace.Op, body wire.Message) (wire.Message, error) {
	o.Name, o.ForClient = "create snapshot", false
	need := &NeedSnapshot{Session: o.Session, Client: o.Client, Now: o.Env.Now, Uptime: o.Env.Uptime}
	switch m := body.(type) {
	case *wire.CreateSnapshot:
		need.CreateSnapshot = *m
	case *wire.RollbackSnapshot:
		o.Name = "roll back"
		if m.ID == 0 {
			return nil, o.Reject(ashlar.Invalid, "the request names no snapshot")
		}
		need.Volume, need.Name, need.Rollback = m.Volume, m.Safety, m.ID
	}
	if o.Env.Sealed != 0 {
		return publishSnapshot(o, need.Volume, o.Env.Sealed)
	}
	if _, _, err := checkNewSnapshot(o, need); err != nil {
		return nil, err
	}
	return nil, need
}

// checkNewSnapshot checks a request, and returns the volume and its snapshots.
func checkNewSnapshot(o *namespace.Op, n *NeedSnapshot) (*namespace.Volume, []*namespace.Snapshot, error) {
	v, err := o.Volume(n.Volume)
	switch {
	case err != nil:
		return nil, nil, err
	case namespace.IsImageVolume(v):
		return nil, nil, o.Reject(ashlar.Invalid, "the volume stores a pool's images; use `ashlar image snapshot create`")
	case o.Snapshots().RollingBack(n.Volume):
		return nil, nil, o.Reject(ashlar.NotReady, namespace.RollbackInProgress)
	}
	all, err := namespace.Snapshots(o.Tx, n.Volume)
	if err != nil {
		return nil, nil, err
	}
	if err := cmp.Or(checkSnapshotCount(o, all, n.Temporary), o.Snapshots().CheckWatch(&n.CreateSnapshot)); err != nil {
		return nil, nil, err
	}
	if n.Temporary {
		if n.Name != "" || n.Owner != "" {
			err = o.Reject(ashlar.Invalid, "a temporary snapshot has no name and no owner")
		}
		return v, all, err
	}
	dir, err := o.Snapshots().Dir(v)
	if err == nil {
		err = checkSnapshotName(o, dir, n.Name)
	}
	if err == nil && n.Rollback != 0 {
		err = checkRollback(o, v, all, n)
	}
	return v, all, err
}

func checkSnapshotCount(o *namespace.Op, all []*namespace.Snapshot, temporary bool) error {
	count := 0
	for _, s := range all {
		if s.Phase != namespace.SnapshotDeleting && (s.Session != 0) == temporary {
			count++
		}
	}
	switch {
	case temporary && count >= wire.TemporarySnapshotsMax:
		return o.Reject(ashlar.Busy, fmt.Sprintf("%d copies of directory trees are already in progress in the volume; try again later", count))
	case !temporary && count >= wire.SnapshotsMax:
		return o.Reject(ashlar.TooManyLinks, fmt.Sprintf("the volume has the maximum of %d snapshots; delete some with `ashlar snapshot delete`", count))
	case len(all) >= wire.SnapshotSlots:
		return o.Reject(ashlar.Busy, "too many deleted snapshots are still being cleaned up; try again later")
	}
	return nil
}

// checkSnapshotName refuses a name that is invalid or in use. dir may be nil.
func checkSnapshotName(o *namespace.Op, dir *namespace.Inode, name string) error {
	if name == "" {
		return nil
	}
	if len(name) > ashlar.NameMax {
		return o.Reject(ashlar.NameTooLong, "the snapshot name is too long")
	}
	if !namespace.IsSnapshotTime(name) && o.CheckVolumeName(name) != nil {
		return o.Reject(ashlar.Invalid, "a snapshot name must start with a letter or digit and contain only letters, digits, '.', '_' and '-'")
	}
	if dir == nil {
		return nil
	}
	_, taken, err := o.Find(dir, name)
	if taken {
		return o.Fail(ashlar.Exist, "/"+wire.SnapshotsDir+"/"+name)
	}
	return err
}

// Prepare creates /.snapshots if the snapshot needs it.
func Prepare(tx key.Tx, now int64, n *NeedSnapshot) error {
	o := &namespace.Op{Tx: tx, Env: &namespace.Env{Now: now}, Cred: &ashlar.Cred{Checked: true}, Name: "create snapshot", IgnoreQuotas: true}
	v, err := o.Volume(n.Volume)
	if err != nil || n.Temporary {
		return err
	}
	if dir, err := o.Snapshots().Dir(v); dir != nil || err != nil {
		return err
	}
	if err := makeSnapshotsDir(o, n.Volume, v); err != nil {
		return err
	}
	return o.Finish()
}

// Begin creates a pending snapshot of the current state. No client may hold an exclusive lease in
// the volume, and no truncation may be in progress.
func Begin(tx key.Tx, now int64, n *NeedSnapshot) (*namespace.Snapshot, error) {
	o := &namespace.Op{Tx: tx, Name: "create snapshot"}
	v, all, err := checkNewSnapshot(o, n)
	if err != nil {
		return nil, err
	}
	state := o.Snapshots().State(n.Volume)
	s := &namespace.Snapshot{Volume: n.Volume}
	s.Name, s.Owner, s.Created = n.Name, n.Owner, now
	dir := state.Dir
	if n.Temporary {
		s.Session = n.Session
	} else if i, err := o.Snapshots().Dir(v); i == nil {
		return nil, cmp.Or(err, o.Reject(ashlar.NotReady, "/.snapshots was removed"))
	} else {
		dir = i.Attr.Inode
	}
	var usage namespace.Usage
	if _, err := key.Load(tx, key.Usage(key.VolumePartition, n.Volume), &usage); err != nil {
		return nil, err
	}
	s.Inodes, s.Bytes = usage.Inodes, usage.Bytes
	// The counter of inodes skips ahead in each term, so a restore of the metadata repeats no ID.
	if s.ID, err = key.Next(tx, key.VolumePartition, key.CounterID); err != nil {
		return nil, err
	}
	if err := bucket.IncludeInSnapshot(o, v, s); err != nil {
		return nil, err
	}
	o.Snapshots().Enable()
	s.Root = ashlar.InPartition[ashlar.Inode](takeSlot(o.Snapshots().State(n.Volume), all), uint64(v.Root))
	storeSnapshot(o, s)
	storeSnapshotState(o, n.Volume, append(all, s), dir)
	if n.Rollback != 0 {
		err = cmp.Or(beginRollback(o, v, n, s.ID), o.Snapshots().NoteRollback(n.Volume, n.Client))
	}
	return s, cmp.Or(err, o.Damage)
}

// takeSlot returns a free slot. Slots are used in turn, so that one is reused as late as possible.
func takeSlot(s *namespace.SnapshotState, all []*namespace.Snapshot) ashlar.Partition {
	for {
		slot := wire.FirstSnapshotSlot + ashlar.Partition(s.NextSlot)
		s.NextSlot = (s.NextSlot + 1) % wire.SnapshotSlots
		if !slices.ContainsFunc(all, func(s *namespace.Snapshot) bool { return s.Slot() == slot }) {
			return slot
		}
	}
}

// Truncation identifies a pending truncation that removes data.
type Truncation struct {
	Layer ashlar.LayerID
	Gen   ashlar.Generation
}

// Truncations returns the truncations that are in progress in a volume.
func Truncations(tx key.Tx, volume ashlar.VolumeID) (list []Truncation, err error) {
	changes, err := namespace.LayerChanges(tx, key.VolumePartition)
	for _, n := range changes {
		if !n.Freeze && namespace.VolumeOfInode(tx, n.Inode) == volume {
			list = append(list, Truncation{n.Layer, n.Gen})
		}
	}
	return list, err
}

// publishSnapshot makes a pending snapshot ready.
func publishSnapshot(o *namespace.Op, volume ashlar.VolumeID, id uint64) (wire.Message, error) {
	all, err := namespace.Snapshots(o.Tx, volume)
	if err != nil {
		return nil, err
	}
	s, err := findSnapshot(o, all, id, namespace.SnapshotPending)
	if err != nil {
		return nil, err
	}
	dir := o.Snapshots().State(volume).Dir
	if s.Session == 0 {
		if err := addSnapshotEntries(o, dir, s); err != nil {
			return nil, err
		}
	}
	s.Phase = namespace.SnapshotReady
	storeSnapshot(o, s)
	storeSnapshotState(o, volume, all, dir)
	o.Log("create snapshot").Number(id).Text("of volume").Number(uint64(volume))
	return &s.VolumeSnapshot, nil
}

func addSnapshotEntries(o *namespace.Op, ino ashlar.Inode, s *namespace.Snapshot) error {
	dir, err := o.Inode(ino)
	if err != nil {
		return err
	}
	if err := checkSnapshotName(o, dir, s.Name); err != nil { // a client may have taken the name meanwhile
		return err
	}
	if s.Directory = s.Name; !strings.HasPrefix(s.Name, "@") {
		if s.Directory, err = freeSnapshotTime(o, dir, s.Created); err != nil {
			return err
		}
		s.Name = cmp.Or(s.Name, s.Directory)
	}
	o.Snapshots().AddEntries(dir, s)
	o.Put(dir)
	return nil
}

// freeSnapshotTime returns the directory name for a time, or for the first later second that is free.
func freeSnapshotTime(o *namespace.Op, dir *namespace.Inode, at int64) (string, error) {
	for t := time.Unix(0, at).UTC(); ; t = t.Add(time.Second) {
		name := t.Format(wire.SnapshotTimeFormat)
		if _, taken, err := o.Find(dir, name); !taken {
			return name, err
		}
	}
}
