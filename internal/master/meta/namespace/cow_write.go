package namespace

import (
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// anySnapshot reports whether any volume has a snapshot, in any phase.
func anySnapshot(tx key.Tx) bool {
	lo, hi := key.Range(0, key.KindSnapshot)
	return len(ScanKeys(tx, lo, hi, 1)) > 0
}

// CheckWrite answers wire.CheckWrite.
func CheckWrite(tx key.Tx, m *wire.CheckWrite) (*wire.CheckWriteReply, error) {
	has := func(v ashlar.VolumeID) bool { return (&Op{Tx: tx}).Snapshots().State(v).Epoch != 0 }
	if !anySnapshot(tx) || len(m.Volumes) > 0 && !slices.ContainsFunc(m.Volumes, has) {
		return &wire.CheckWriteReply{NoSnapshots: true}, nil
	}
	if wire.InSnapshot(m.Inode) {
		return nil, ashlar.E("write", ashlar.Stale, "", errSnapshotReadOnly)
	}
	o := &Op{Tx: tx}
	i, err := LoadInode(tx, m.Inode)
	switch {
	case err != nil:
		return nil, err
	case i == nil || IsHolder(i):
		return nil, ashlar.E("write", ashlar.Stale, "", errors.New("the file has been deleted"))
	case i.Object.Layer != m.Layer || o.Snapshots().SharesData(i):
		return nil, ashlar.E("write", ashlar.WrongGeneration, "", errors.New("a snapshot shares the data, or the file has other data by now"))
	}
	return &wire.CheckWriteReply{}, o.Damage
}
