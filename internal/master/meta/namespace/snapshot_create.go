package namespace

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// NeedSnapshot is the error of a valid request for a snapshot that has not been taken yet. The leader
//
//  1. commits PrepareSnapshot and CopyBuckets;
//  2. recalls the exclusive leases of the volume, and commits BeginSnapshot while there are none;
//  3. has the chunkservers sync the data, and calls CheckRollback;
//  4. evaluates the request again with Env.Sealed, or commits AbandonSnapshot.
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
func (o snapshotOp) createSnapshot(body wire.Message) (wire.Message, error) {
	o.name, o.client = "create snapshot", false
	need := &NeedSnapshot{Session: o.session, Client: o.incarnation, Now: o.env.Now, Uptime: o.env.Uptime}
	switch m := body.(type) {
	case *wire.CreateSnapshot:
		need.CreateSnapshot = *m
	case *wire.RollbackSnapshot:
		o.name = "roll back"
		if m.ID == 0 {
			return nil, o.reject(ashlar.Invalid, "the request names no snapshot")
		}
		need.Volume, need.Name, need.Rollback = m.Volume, m.Safety, m.ID
	}
	if o.env.Sealed != 0 {
		return o.publishSnapshot(need.Volume, o.env.Sealed)
	}
	if _, _, err := o.checkNewSnapshot(need); err != nil {
		return nil, err
	}
	return nil, need
}

// checkNewSnapshot checks a request, and returns the volume and its snapshots.
func (o snapshotOp) checkNewSnapshot(n *NeedSnapshot) (*Volume, []*Snapshot, error) {
	v, err := o.volumeOf(&Inode{Volume: n.Volume})
	switch {
	case err != nil:
		return nil, nil, err
	case isImageVolume(v):
		return nil, nil, o.reject(ashlar.Invalid, "the volume stores a pool's images; use `ashlar image snapshot create`")
	case o.snapshotsOf(n.Volume).rollingBack:
		return nil, nil, o.reject(ashlar.NotReady, rollbackInProgress)
	}
	all, err := Snapshots(o.tx, n.Volume)
	if err != nil {
		return nil, nil, err
	}
	if err := cmp.Or(o.checkSnapshotCount(all, n.Temporary), o.checkWatch(&n.CreateSnapshot)); err != nil {
		return nil, nil, err
	}
	if n.Temporary {
		if n.Name != "" || n.Owner != "" {
			err = o.reject(ashlar.Invalid, "a temporary snapshot has no name and no owner")
		}
		return v, all, err
	}
	dir, err := o.snapshotsDir(v)
	if err == nil {
		err = o.checkSnapshotName(dir, n.Name)
	}
	if err == nil && n.Rollback != 0 {
		err = o.checkRollback(v, all, n)
	}
	return v, all, err
}

func (o snapshotOp) checkSnapshotCount(all []*Snapshot, temporary bool) error {
	count := 0
	for _, s := range all {
		if s.Phase != SnapshotDeleting && (s.Session != 0) == temporary {
			count++
		}
	}
	switch {
	case temporary && count >= wire.TemporarySnapshotsMax:
		return o.reject(ashlar.Busy, fmt.Sprintf("%d copies of directory trees are already in progress in the volume; try again later", count))
	case !temporary && count >= wire.SnapshotsMax:
		return o.reject(ashlar.TooManyLinks, fmt.Sprintf("the volume has the maximum of %d snapshots; delete some with `ashlar snapshot delete`", count))
	case len(all) >= wire.SnapshotSlots:
		return o.reject(ashlar.Busy, "too many deleted snapshots are still being cleaned up; try again later")
	}
	return nil
}

// isSnapshotTime reports whether a name has the form of a snapshot's directory.
func isSnapshotTime(name string) bool {
	t, err := time.Parse(wire.SnapshotTimeFormat, name)
	return err == nil && t.Format(wire.SnapshotTimeFormat) == name
}

// checkSnapshotName refuses a name that is invalid or in use. dir may be nil.
func (o snapshotOp) checkSnapshotName(dir *Inode, name string) error {
	if name == "" {
		return nil
	}
	if len(name) > ashlar.NameMax {
		return o.reject(ashlar.NameTooLong, "the snapshot name is too long")
	}
	if !isSnapshotTime(name) && o.checkVolumeName(name) != nil {
		return o.reject(ashlar.Invalid, "a snapshot name must start with a letter or digit and contain only letters, digits, '.', '_' and '-'")
	}
	if dir == nil {
		return nil
	}
	_, taken, err := o.find(dir, name)
	if taken {
		return o.fail(ashlar.Exist, "/"+wire.SnapshotsDir+"/"+name)
	}
	return err
}

// snapshotsDir returns /.snapshots, or nil if it does not exist.
func (o snapshotOp) snapshotsDir(v *Volume) (*Inode, error) {
	var d Dentry
	if ok, err := key.Load(o.tx, key.Dentry(v.Root, wire.SnapshotsDir), &d); !ok || err != nil {
		return nil, err
	}
	if d.Type != ashlar.TypeDir {
		return nil, ashlar.E(o.name, ashlar.NotDir, v.Name+":/"+wire.SnapshotsDir, errors.New("snapshots appear under this name; rename the file"))
	}
	return o.child(&d)
}

// PrepareSnapshot creates /.snapshots if the snapshot needs it.
func PrepareSnapshot(tx key.Tx, now int64, n *NeedSnapshot) error {
	o := &op{tx: tx, env: &Env{Now: now}, cred: &ashlar.Cred{Checked: true}, name: "create snapshot", done: true}
	v, err := o.volumeOf(&Inode{Volume: n.Volume})
	if err != nil || n.Temporary {
		return err
	}
	if dir, err := o.snapshots().snapshotsDir(v); dir != nil || err != nil {
		return err
	}
	if err := o.snapshots().makeSnapshotsDir(n.Volume, v); err != nil {
		return err
	}
	return o.settle()
}

// BeginSnapshot creates a pending snapshot of the current state. No client may hold an exclusive lease in
// the volume, and no truncation may be in progress.
func BeginSnapshot(tx key.Tx, now int64, n *NeedSnapshot) (*Snapshot, error) {
	o := &op{tx: tx, name: "create snapshot"}
	v, all, err := o.snapshots().checkNewSnapshot(n)
	if err != nil {
		return nil, err
	}
	state := &o.snapshots().snapshotsOf(n.Volume).state
	s := &Snapshot{Volume: n.Volume}
	s.Name, s.Owner, s.Created = n.Name, n.Owner, now
	dir := state.Dir
	if n.Temporary {
		s.Session = n.Session
	} else if i, err := o.snapshots().snapshotsDir(v); i == nil {
		return nil, cmp.Or(err, o.reject(ashlar.NotReady, "/.snapshots was removed"))
	} else {
		dir = i.Attr.Inode
	}
	var usage Usage
	if _, err := key.Load(tx, key.Usage(key.VolumePartition, n.Volume), &usage); err != nil {
		return nil, err
	}
	s.Inodes, s.Bytes = usage.Inodes, usage.Bytes
	// The counter of inodes skips ahead in each term, so a restore of the metadata repeats no ID.
	if s.ID, err = key.Next(tx, key.VolumePartition, key.CounterID); err != nil {
		return nil, err
	}
	if err := o.snapshots().includeBuckets(v, s); err != nil {
		return nil, err
	}
	key.StoreMark(tx, key.Snapshotting())
	o.snapshotCache = snapshotCache{}
	s.Root = ashlar.InPartition[ashlar.Inode](o.snapshots().snapshotsOf(n.Volume).state.takeSlot(all), uint64(v.Root))
	o.snapshots().storeSnapshot(s)
	o.snapshots().storeSnapshotState(n.Volume, append(all, s), dir)
	if n.Rollback != 0 {
		err = cmp.Or(o.snapshots().beginRollback(v, n, s.ID), o.snapshots().noteRollback(n))
	}
	return s, cmp.Or(err, o.damage)
}

// takeSlot returns a free slot. Slots are used in turn, so that one is reused as late as possible.
func (s *snapshotState) takeSlot(all []*Snapshot) ashlar.Partition {
	for {
		slot := wire.FirstSnapshotSlot + ashlar.Partition(s.NextSlot)
		s.NextSlot = (s.NextSlot + 1) % wire.SnapshotSlots
		if !slices.ContainsFunc(all, func(s *Snapshot) bool { return s.Slot() == slot }) {
			return slot
		}
	}
}

// Truncation identifies a pending cut that removes data.
type Truncation struct {
	Layer ashlar.LayerID
	Gen   ashlar.Generation
}

// Truncations returns the truncations that are in progress in a volume.
func Truncations(tx key.Tx, volume ashlar.VolumeID) (list []Truncation, err error) {
	cuts, err := Cuts(tx, key.VolumePartition)
	for _, n := range cuts {
		if !n.Freeze && VolumeOfInode(tx, n.Inode) == volume {
			list = append(list, Truncation{n.Layer, n.Gen})
		}
	}
	return list, err
}

// publishSnapshot makes a pending snapshot ready.
func (o snapshotOp) publishSnapshot(volume ashlar.VolumeID, id uint64) (wire.Message, error) {
	all, err := Snapshots(o.tx, volume)
	if err != nil {
		return nil, err
	}
	s, err := o.findSnapshot(all, id, SnapshotPending)
	if err != nil {
		return nil, err
	}
	dir := o.snapshotsOf(volume).state.Dir
	if s.Session == 0 {
		if err := o.addSnapshotEntries(dir, s); err != nil {
			return nil, err
		}
	}
	s.Phase = SnapshotReady
	o.storeSnapshot(s)
	o.storeSnapshotState(volume, all, dir)
	o.say("create snapshot").sayNumber(id).say("of volume").sayNumber(uint64(volume))
	return &s.VolumeSnapshot, nil
}

// entries returns the snapshot's entries in /.snapshots: its directory, and a symbolic link to that
// if it has a name of its own. The link's inode has the number of the snapshot's ID.
func (s *Snapshot) entries() []Listed {
	list := []Listed{{Inode: s.Root, Type: ashlar.TypeDir, Name: s.Directory}}
	if s.Name != s.Directory {
		list = append(list, Listed{Inode: s.inode(ashlar.Inode(s.ID)), Type: ashlar.TypeSymlink, Name: s.Name})
	}
	return list
}

// linkKey is where the inode of the snapshot's symbolic link is stored.
func (s *Snapshot) linkKey() []byte {
	return key.Saved(key.VersionedOf(key.Inode(key.Live(ashlar.Inode(s.ID)))), s.ID)
}

func (o snapshotOp) addSnapshotEntries(ino ashlar.Inode, s *Snapshot) error {
	dir, err := o.inode(ino)
	if err != nil {
		return err
	}
	if err := o.checkSnapshotName(dir, s.Name); err != nil { // a client may have taken the name meanwhile
		return err
	}
	if s.Directory = s.Name; !strings.HasPrefix(s.Name, "@") {
		if s.Directory, err = o.freeSnapshotTime(dir, s.Created); err != nil {
			return err
		}
		s.Name = cmp.Or(s.Name, s.Directory)
	}
	s.Cookie = dir.NextCookie
	for _, e := range s.entries() {
		cookie := o.addName(dir, e.Name, &Inode{Attr: ashlar.Attr{Inode: e.Inode, Type: e.Type}})
		if e.Type == ashlar.TypeSymlink {
			link := Inode{Volume: s.Volume, Parent: ino, Cookie: cookie, Target: s.Directory, Attr: ashlar.Attr{
				Type: e.Type, Mode: 0o777, Nlink: 1, Atime: s.Created, Mtime: s.Created, Ctime: s.Created, Btime: s.Created, Version: 1,
			}}
			key.Store(o.tx, s.linkKey(), &saved{Present: true, Value: key.Encode(&link)})
		}
	}
	o.put(dir)
	return nil
}

// freeSnapshotTime returns the directory name for a time, or for the first later second that is free.
func (o snapshotOp) freeSnapshotTime(dir *Inode, at int64) (string, error) {
	for t := time.Unix(0, at).UTC(); ; t = t.Add(time.Second) {
		name := t.Format(wire.SnapshotTimeFormat)
		if _, taken, err := o.find(dir, name); !taken {
			return name, err
		}
	}
}
