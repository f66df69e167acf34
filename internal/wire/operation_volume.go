package wire

import "github.com/ashlarfs/ashlar"

// StatFS asks for the space of the volume that an inode is in, or what quotas
// leave of it to the inode. Answer: StatFSReply.
//
//wire:message 53
type StatFS struct {
	Inode ashlar.Inode
}

// StatFSReply tells space in bytes of user data, after replication and reserves.
//
//wire:message 54
type StatFSReply struct {
	Total, Free uint64 // of the pool
	// Used and Inodes are the volume's; or of the nearest tree around the inode
	// whose quota limits them.
	Used, Inodes uint64
	// Limit is that tree's, 0 without one. Left is how many more bytes all quotas
	// allow, and InodesLeft how many inodes: math.MaxUint64 if none limits them.
	Limit, Left, InodesLeft uint64
}

// FindVolume finds a volume by name. Answer: VolumeReply.
//
//wire:message 60
type FindVolume struct {
	Name string `wire:"nameMax"`
}

// VolumeReply describes a volume.
//
//wire:message 61
type VolumeReply struct {
	ID     ashlar.VolumeID
	Name   string `wire:"nameMax"`
	Root   ashlar.Inode
	Pool   string `wire:"nameMax"`
	Policy ashlar.Policy
}

// CodePolicy codes a layout policy.
func CodePolicy(c *Codec, p *ashlar.Policy) {
	U32(c, &p.ChunkSize)
	U8(c, &p.StripeWidth)
	U32(c, &p.StripeUnit)
}

// GetGroups asks where placement groups are now; with no ids, all of them.
// After, if set, delays the answer until the first group's epoch is above it
// or half a second has passed. Answer: GroupsReply.
//
//wire:message 62
type GetGroups struct {
	Groups []ashlar.PGID `wire:"GroupsMax"`
	After  ashlar.Epoch
}

// GroupsReply is a list of placement groups with the addresses of their
// members filled in.
//
//wire:message 63
type GroupsReply struct {
	Groups []ashlar.Group `wire:"GroupsMax"`
}

// CodeGroup codes a placement group.
func CodeGroup(c *Codec, g *ashlar.Group) {
	U32(c, &g.ID)
	U32(c, &g.Pool)
	U64(c, &g.Epoch)
	List(c, &g.Members, 2*ashlar.ReplicasMax, func(c *Codec, m *ashlar.Member) {
		U32(c, &m.Disk)
		U32(c, &m.Node)
		U8(c, &m.State)
		Text(c, &m.Addr, textMax)
		U64(c, &m.Incarnation)
	})
	Bool(c, &g.LastCopy)
}
