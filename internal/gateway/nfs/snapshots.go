package nfs

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// counterpart returns the live inode that an inode of a snapshot is a version of. It returns other
// inodes unchanged, and so it does in an export that lies in a snapshot.
func (x *export) counterpart(ino ashlar.Inode) ashlar.Inode {
	if !wire.InSnapshot(ino) || wire.InSnapshot(x.root) {
		return ino
	}
	return ashlar.InPartition[ashlar.Inode](ashlar.PartitionOf(x.root), uint64(ino))
}

// rootedAt returns the export whose root is an inode of outer, or nil. An inner export also covers the
// versions of its directory in snapshots, so that /.snapshots is no way around its rules.
func (t *exports) rootedAt(outer *export, ino ashlar.Inode) *export {
	if x := t.roots[place{outer.volume, ino}]; x != nil || !wire.InSnapshot(ino) {
		return x
	}
	if x := t.roots[place{outer.volume, outer.counterpart(ino)}]; x != nil && outer.Contains(&x.Export) {
		return x
	}
	return nil
}
