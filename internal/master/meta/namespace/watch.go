package namespace

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// volumeWatch records whether a volume has had only one writer. See wire.WatchVolume.
type volumeWatch struct {
	Owner string // of the snapshot that the writer is going to take
	// Client identifies the writer. A session would not do, because a client replays its buffered changes in its next one.
	Client  ashlar.Incarnation
	Changed bool // by another client
}

func (w *volumeWatch) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.Text(c, &w.Owner, ashlar.NameMax)
	wire.U64(c, &w.Client)
	wire.Bool(c, &w.Changed)
}

const changedByOthers = "another client has changed the volume"

// watchOf returns the watch of a volume, or nil.
func (ss SnapshotStore) watchOf(volume ashlar.VolumeID) (*volumeWatch, error) {
	value, found := ss.op.Tx.Get(key.VolumeWatch(volume))
	if !found {
		return nil, nil
	}
	w := new(volumeWatch)
	if err := key.Decode(value, w); err != nil {
		return nil, ashlar.E(ss.op.Name, ashlar.Corrupt, key.String(key.VolumeWatch(volume)), err)
	}
	return w, nil
}

// watchVolume evaluates wire.WatchVolume.
func (ss SnapshotStore) watchVolume(m *wire.WatchVolume) (wire.Message, error) {
	ss.op.Name = "watch volume"
	_, missing := ss.op.Volume(m.Volume)
	w, err := ss.watchOf(m.Volume)
	switch own := w != nil && w.Owner == m.Owner; {
	case missing != nil || err != nil:
		return nil, cmp.Or(missing, err)
	case m.Owner == "" || m.Step > wire.WatchEnd:
		return nil, ss.op.Reject(ashlar.Invalid, "the request has no owner, or an unknown step")
	case m.Step == wire.WatchEnd:
		if own {
			ss.op.Tx.Delete(key.VolumeWatch(m.Volume))
			ss.op.Log("end the watch of volume").Number(uint64(m.Volume))
		}
	case m.Step != wire.WatchBegin && (!own || w.Changed):
		return nil, ss.op.Reject(ashlar.Conflict, changedByOthers)
	case m.Step != wire.WatchCheck:
		key.StoreMark(ss.op.Tx, key.Snapshotting()) // without it, no change reaches noteChange
		key.Store(ss.op.Tx, key.VolumeWatch(m.Volume), &volumeWatch{Owner: m.Owner, Client: ss.op.Client})
		ss.op.Log(ss.op.Name).Number(uint64(m.Volume))
	}
	return &wire.Empty{}, nil
}

// noteChange is called before an inode is stored. Every change of data, entries or extended attributes
// stores one. It ignores the changes that no snapshot would show, such as a new access time.
func (ss SnapshotStore) noteChange(next *Inode) error {
	if !ss.op.ForClient {
		return nil
	}
	w, err := ss.watchOf(next.Volume)
	if w == nil || w.Changed || w.Client == ss.op.Client {
		return err
	}
	old, err := LoadInode(ss.op.Tx, next.Attr.Inode)
	if err != nil || !HasName(old) && !HasName(next) || SameInSnapshots(old, next) {
		return err
	}
	ss.markChanged(next.Volume, w)
	return nil
}

// NoteRollback is called when a rollback begins, because the leader itself then makes the changes.
func (ss SnapshotStore) NoteRollback(volume ashlar.VolumeID, by ashlar.Incarnation) error {
	w, err := ss.watchOf(volume)
	if w != nil && w.Client != by {
		ss.markChanged(volume, w)
	}
	return err
}

func (ss SnapshotStore) markChanged(volume ashlar.VolumeID, w *volumeWatch) {
	w.Changed = true
	key.Store(ss.op.Tx, key.VolumeWatch(volume), w)
}

// CheckWatch refuses the snapshot of a watch if the volume has had another writer.
func (ss SnapshotStore) CheckWatch(m *wire.CreateSnapshot) error {
	w, err := ss.watchOf(m.Volume)
	if w != nil && w.Changed && w.Owner == m.Owner {
		return ss.op.Reject(ashlar.Conflict, changedByOthers)
	}
	return err
}
