package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Trash is the record of a volume's trash. A volume without the record has no trash.
type Trash struct {
	Retention int64 // nanoseconds; 0 if the trash is off
	// All entries have numbers from First to Last. Scans begin at First, so that they do not pass
	// over deleted keys.
	First, Last uint64
	Entries     uint64
	Bytes       uint64 // sum of the sizes of the trashed files
}

func (t *Trash) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.I64(c, &t.Retention)
	wire.U64(c, &t.First)
	wire.U64(c, &t.Last)
	wire.U64(c, &t.Entries)
	wire.U64(c, &t.Bytes)
}

// TrashTime is the moment of a deletion.
type TrashTime struct {
	Clock int64 // on the clock of TrashClock, which alone decides when retention ends
	Time  int64 // time of day, for people
}

// Code codes the time as a part of another record.
func (t *TrashTime) Code(c *wire.Codec) {
	wire.I64(c, &t.Clock)
	wire.I64(c, &t.Time)
}

// Before reports whether t is the earlier deletion.
func (t TrashTime) Before(other TrashTime) bool {
	return t.Clock < other.Clock || t.Clock == other.Clock && t.Time < other.Time
}

// TrashEntry is the record of a deleted name.
type TrashEntry struct {
	TrashTime
	Inode, Parent ashlar.Inode
	Name          string
	// IsKey says that Parent is the root of a bucket, and Name the key of an object that had no path.
	IsKey bool
	UID   uint32 // of the user who deleted the name
	// The modification time of Parent before and after the deletion.
	MtimeBefore, MtimeAfter int64
	// The quota of a directory.
	BytesLimit, InodesLimit uint64
	Removal

	ID uint64 // from the key
}

// Removal has the circumstances of a deletion. See wire.Removal.
type Removal struct {
	Deleter   uint32
	Replaced  bool
	Siblings  uint64
	ParentGen uint32 // changes when the directory is restored; 0 if it is not known
	Left      bool   // see wire.LeaveInTrash
}

// Fields implements key.Record. Version 1 has no removal.
func (e *TrashEntry) Fields(c *wire.Codec) {
	extended := key.VersionSince(c, 1, 2) == 2
	e.Code(c)
	wire.U64(c, &e.Inode)
	wire.U64(c, &e.Parent)
	wire.Text(c, &e.Name, wire.KeyMax)
	wire.Bool(c, &e.IsKey)
	wire.U32(c, &e.UID)
	wire.I64(c, &e.MtimeBefore)
	wire.I64(c, &e.MtimeAfter)
	wire.U64(c, &e.BytesLimit)
	wire.U64(c, &e.InodesLimit)
	if extended {
		wire.U32(c, &e.Deleter)
		wire.Bool(c, &e.Replaced)
		wire.U64(c, &e.Siblings)
		wire.U32(c, &e.ParentGen)
		wire.Bool(c, &e.Left)
	}
}

// TrashMark is the record of an inode whose last name is in the trash.
type TrashMark struct {
	Entry uint64
	// Closed says that the inode is trashed. Until its last close it is an ordinary orphan.
	Closed bool
	// Writable says that the file has the flag ashlar.WriteOnce only while it is trashed.
	Writable bool
}

func (m *TrashMark) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &m.Entry)
	wire.Bool(c, &m.Closed)
	wire.Bool(c, &m.Writable)
}

// DeletedVolume is the record of a volume in the trash. Its tree, usage and snapshots stay in place.
type DeletedVolume struct {
	TrashTime
	Volume
}

func (d *DeletedVolume) Fields(c *wire.Codec) {
	key.Version(c, 1)
	d.Code(c)
	d.Volume.Fields(c)
}

// TrashClock returns the time for which leaders have seen entries in any trash, in nanoseconds.
// They measure it on their monotonic clocks, so a wrong time of day cannot empty the trash.
func TrashClock(tx key.Tx) (int64, error) {
	n, _, err := key.LoadNumber(tx, key.TrashClock())
	return int64(n), err
}

// SetTrashClock stores the clock of TrashClock.
func SetTrashClock(tx key.Tx, clock int64) { key.StoreNumber(tx, key.TrashClock(), uint64(clock)) }
