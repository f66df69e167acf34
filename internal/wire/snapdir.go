package wire

import "github.com/ashlarfs/ashlar"

const (
	// SnapshotsDir is the directory in the root of a volume that holds the snapshots. It is not part
	// of a bucket at that root.
	SnapshotsDir = ".snapshots"
	// CloneTempPrefix begins the name of a cloned tree that is being built or removed.
	CloneTempPrefix = ".ashlar-snapshot-"
	// RestoreTempPrefix begins the names of the working files of a restore from a backup.
	RestoreTempPrefix = ".ashlar-restore-"
	// ScheduleXattr marks a directory in SnapshotsDir as a clone that a schedule has made. All
	// scheduled snapshots from before 0.10.0 are such clones.
	ScheduleXattr = "trusted.ashlar.schedule"
)

// HidesSnapshots is the bit of Attr.Flags that marks the root directory of a volume whose SnapshotsDir
// is hidden. The bit is that of ashlar.Denied, so snapshots do not keep it and rollbacks do not change it.
const HidesSnapshots = ashlar.Denied

// SetSnapdir sets whether clients list the SnapshotsDir of a volume. Since 0.12.0. Answer: Empty.
//
//wire:message 908 change
type SetSnapdir struct {
	Volume  string `wire:"nameMax"`
	Visible bool
}
