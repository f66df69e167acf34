package namespace

import (
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file keeps two parties from changing a snapshot: a client with an old write grant, and a
// leader of a release that does not know snapshots.

// anySnapshot reports whether any volume has a snapshot, in any phase.
func anySnapshot(tx key.Tx) bool {
	lo, hi := key.Range(0, key.KindSnapshot)
	return len(indexed(tx, lo, hi, 1)) > 0
}

// CheckWrite answers wire.CheckWrite.
func CheckWrite(tx key.Tx, m *wire.CheckWrite) (*wire.CheckWriteReply, error) {
	has := func(v ashlar.VolumeID) bool { return SnapshotEpoch(tx, v) != 0 }
	if !anySnapshot(tx) || len(m.Volumes) > 0 && !slices.ContainsFunc(m.Volumes, has) {
		return &wire.CheckWriteReply{NoSnapshots: true}, nil
	}
	if wire.InSnapshot(m.Inode) {
		return nil, ashlar.E("write", ashlar.Stale, "", errSnapshotReadOnly)
	}
	o := &op{tx: tx}
	i, err := loadInode(tx, m.Inode)
	switch {
	case err != nil:
		return nil, err
	case i == nil || IsHolder(i):
		return nil, ashlar.E("write", ashlar.Stale, "", errors.New("the file has been deleted"))
	case i.Object.Layer != m.Layer || o.snapshots().sharesData(i):
		return nil, ashlar.E("write", ashlar.WrongGeneration, "", errors.New("a snapshot shares the data, or the file has other data by now"))
	}
	return &wire.CheckWriteReply{}, o.damage
}

// uptimeRecord is the clock that bounds retention periods. Every master reads it before it begins to
// lead. While any snapshot exists it has version 2, which a master before 0.10.0 cannot read. Such a
// master then hands its leadership on, before it has changed anything.
type uptimeRecord struct {
	guarded bool // it has version 2
	used    bool // an object was locked
	uptime  int64
}

func (r *uptimeRecord) Fields(c *wire.Codec) {
	version := uint8(1)
	if r.guarded {
		version = 2
	}
	wire.U8(c, &version)
	if c.Err() == nil && version != 1 && version != 2 {
		c.Fail("the metadata record has the unsupported version %d, expected 1 to 2", version)
	}
	wire.I64(c, &r.uptime)
	if r.guarded = version == 2; r.guarded {
		wire.Bool(c, &r.used)
	} else {
		r.used = true
	}
}

// Uptime returns the stored value of the clock that bounds retention periods. used is false if no
// object was ever locked.
func Uptime(tx key.Tx) (uptime int64, used bool, err error) {
	var r uptimeRecord
	_, err = key.Load(tx, key.Uptime(), &r)
	return r.uptime, r.used, err
}

// SetUptime stores the clock that bounds retention periods.
func SetUptime(tx key.Tx, uptime int64) {
	key.Store(tx, key.Uptime(), &uptimeRecord{guarded: anySnapshot(tx), used: true, uptime: uptime})
}

// guardSnapshots is called when the record of a snapshot was added or removed.
func (o snapshotOp) guardSnapshots() {
	var r uptimeRecord
	if _, err := key.Load(o.tx, key.Uptime(), &r); err != nil {
		o.damage = err
		return
	}
	if r.guarded = anySnapshot(o.tx); r.guarded || r.used {
		key.Store(o.tx, key.Uptime(), &r)
	} else {
		o.tx.Delete(key.Uptime())
	}
}
