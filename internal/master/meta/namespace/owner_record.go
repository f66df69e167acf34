package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// OwnerTable is the record of a volume's user and group quotas. It exists while any owner has a limit
// of its own. A later table of the same volume has a new number, so it never sees old counters.
type OwnerTable struct {
	Volume ashlar.VolumeID
	// Quotas is the number of owners with a limit of their own. InodeQuotas is how many of them limit inodes.
	Quotas, InodeQuotas uint64
	// The initial count has yet to visit the inode numbers from Next up to End, and then those below Below.
	// All three are 0 once it is complete.
	Next, End, Below ashlar.Inode
	// Uncounted is the number of the volume's inodes in these ranges.
	Uncounted uint64
}

func (t *OwnerTable) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U32(c, &t.Volume)
	wire.U64(c, &t.Quotas)
	wire.U64(c, &t.InodeQuotas)
	wire.U64(c, &t.Next)
	wire.U64(c, &t.End)
	wire.U64(c, &t.Below)
	wire.U64(c, &t.Uncounted)
}

// Pending reports whether the initial count has yet to visit an inode. 0 stands for an inode that is
// about to get the next unused number, which is beyond both ranges.
func (t *OwnerTable) Pending(ino ashlar.Inode) bool {
	return ino != 0 && (t.Next <= ino && ino < t.End || ino < t.Below)
}

// OwnerUsage is the record of a user, a group or a default. An owner without usage and limits has no record.
type OwnerUsage struct {
	Inodes, Bytes uint64
	// Own has wire.QuotaBytes and wire.QuotaInodes for the limits that are set. The others come from the default.
	Own                     uint8
	InodesLimit, BytesLimit uint64 // 0 means unlimited
}

func (u *OwnerUsage) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &u.Inodes)
	wire.U64(c, &u.Bytes)
	wire.U8(c, &u.Own)
	wire.U64(c, &u.InodesLimit)
	wire.U64(c, &u.BytesLimit)
}
