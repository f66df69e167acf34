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
func (o snapshotOp) watchOf(volume ashlar.VolumeID) (*volumeWatch, error) {
	value, found := o.tx.Get(key.VolumeWatch(volume))
	if !found {
		return nil, nil
	}
	w := new(volumeWatch)
	if err := key.Decode(value, w); err != nil {
		return nil, ashlar.E(o.name, ashlar.Corrupt, key.String(key.VolumeWatch(volume)), err)
	}
	return w, nil
}

// watchVolume evaluates wire.WatchVolume.
func (o snapshotOp) watchVolume(m *wire.WatchVolume) (wire.Message, error) {
	o.name = "watch volume"
	_, missing := o.volumeOf(&Inode{Volume: m.Volume})
	w, err := o.watchOf(m.Volume)
	switch own := w != nil && w.Owner == m.Owner; {
	case missing != nil || err != nil:
		return nil, cmp.Or(missing, err)
	case m.Owner == "" || m.Step > wire.WatchEnd:
		return nil, o.reject(ashlar.Invalid, "the request has no owner, or an unknown step")
	case m.Step == wire.WatchEnd:
		if own {
			o.tx.Delete(key.VolumeWatch(m.Volume))
			o.say("end the watch of volume").sayNumber(uint64(m.Volume))
		}
	case m.Step != wire.WatchBegin && (!own || w.Changed):
		return nil, o.reject(ashlar.Conflict, changedByOthers)
	case m.Step != wire.WatchCheck:
		key.StoreMark(o.tx, key.Snapshotting()) // without it, no change reaches noteChange
		key.Store(o.tx, key.VolumeWatch(m.Volume), &volumeWatch{Owner: m.Owner, Client: o.incarnation})
		o.say(o.name).sayNumber(uint64(m.Volume))
	}
	return &wire.Empty{}, nil
}

// noteChange is called before an inode is stored. Every change of data, entries or extended attributes
// stores one. It ignores the changes that no snapshot would show, such as a new access time.
func (o snapshotOp) noteChange(next *Inode) error {
	if !o.client {
		return nil
	}
	w, err := o.watchOf(next.Volume)
	if w == nil || w.Changed || w.Client == o.incarnation {
		return err
	}
	old, err := loadInode(o.tx, next.Attr.Inode)
	if err != nil || !hasName(old) && !hasName(next) || sameInSnapshots(old, next) {
		return err
	}
	o.markChanged(next.Volume, w)
	return nil
}

// noteRollback is called when a rollback begins, because the leader itself then makes the changes.
func (o snapshotOp) noteRollback(n *NeedSnapshot) error {
	w, err := o.watchOf(n.Volume)
	if w != nil && w.Client != n.Client {
		o.markChanged(n.Volume, w)
	}
	return err
}

func (o snapshotOp) markChanged(volume ashlar.VolumeID, w *volumeWatch) {
	w.Changed = true
	key.Store(o.tx, key.VolumeWatch(volume), w)
}

// checkWatch refuses the snapshot of a watch if the volume has had another writer.
func (o snapshotOp) checkWatch(m *wire.CreateSnapshot) error {
	w, err := o.watchOf(m.Volume)
	if w != nil && w.Changed && w.Owner == m.Owner {
		return o.reject(ashlar.Conflict, changedByOthers)
	}
	return err
}
