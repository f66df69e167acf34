package wire

import "github.com/ashlarfs/ashlar"

// Messages by which a master learns what the data disks hold, in order to reconcile older metadata
// with them. A chunkserver answers them without a registration.

// Sizes of pages.
const (
	LayerPageMax = 64 << 10
	ChunkPageMax = 2048
)

// GenerationMerged is the generation of a layer that was merged into another, or is being merged down.
const GenerationMerged = ^ashlar.Generation(0)

// GetNodeContents asks a chunkserver for its disks and their groups. Answer: NodeContents.
//
//wire:message 540
type GetNodeContents struct{}

// NodeContents describes a chunkserver and its working disks.
//
//wire:message 541
type NodeContents struct {
	Name  string
	UUID  UUID // of its data directory
	Addr  string
	Rack  string
	Wall  int64  // its time of day, nanoseconds since 1970
	Term  uint64 // the highest that it has heard from a leader
	Trust Trust  // without the grant keys
	// Serving says that it holds a lease, so a leader exists.
	Serving bool
	Disks   []DiskContents
}

// DiskContents describes one disk.
type DiskContents struct {
	DiskInfo
	History  ashlar.History
	Position Position
	Replicas []Replica
}

// Replica is what a disk records of one placement group.
type Replica struct {
	Config     ashlar.Group // as of the highest epoch that the disk has recorded
	LastInSync ashlar.Epoch // 0 if the replica never was in sync
	Unverified bool         // it may have lost unsynced writes in a power loss
}

func (m *NodeContents) Fields(c *Codec) {
	Text(c, &m.Name, ashlar.NameMax)
	Fixed(c, m.UUID[:])
	Text(c, &m.Addr, textMax)
	Text(c, &m.Rack, labelTextMax)
	I64(c, &m.Wall)
	U64(c, &m.Term)
	m.Trust.AllFields(c)
	Bool(c, &m.Serving)
	List(c, &m.Disks, DisksMax, func(c *Codec, d *DiskContents) {
		d.DiskInfo.Fields(c)
		U32(c, &d.History)
		d.Position.Fields(c)
		List(c, &d.Replicas, nodeGroups, func(c *Codec, r *Replica) {
			CodeGroup(c, &r.Config)
			U64(c, &r.LastInSync)
			Bool(c, &r.Unverified)
		})
	})
}

// ListLayers asks for the generations and parents of a replica's layers. Answer: LayerPage.
//
//wire:message 542
type ListLayers struct {
	Disk  UUID
	Group ashlar.PGID
	From  uint32 // how many entries of each list to skip
}

// LayerPage holds two lists in the order of layers. In the last page both are shorter than LayerPageMax.
//
//wire:message 543
type LayerPage struct {
	Generations []ObjectGen `wire:"LayerPageMax"`
	Stacks      []Stacked   `wire:"LayerPageMax"`
}

// ListChunks asks for the chunks of a replica, from one on. Answer: ChunkPage.
//
//wire:message 544
type ListChunks struct {
	Disk  UUID
	Group ashlar.PGID
	From  ChunkKey
}

// ChunkSummary describes a chunk without its data. Only ChunkKey is set if its header is unreadable.
type ChunkSummary struct {
	ChunkKey
	Size     uint32 // the chunk size
	End      uint32 // offset after the last written byte
	Cover    uint32 // offset from which the layer below does not show
	Modified int64  // modification time of the chunk file, nanoseconds since 1970
	Origin   Origin
	// LostRecords says that End and Cover are estimates.
	LostRecords bool
}

// lostRecordsBit carries LostRecords in the field Cover.
const lostRecordsBit = 1 << 31

// IsDamaged reports whether the chunk's header or one of its records is lost.
func (s *ChunkSummary) IsDamaged() bool { return s.Size == 0 || s.LostRecords }

// Fields codes a ChunkSummary.
func (s *ChunkSummary) Fields(c *Codec) {
	U64(c, &s.Layer)
	U32(c, &s.Index)
	U32(c, &s.Size)
	U32(c, &s.End)
	cover := s.Cover
	if s.LostRecords {
		cover |= lostRecordsBit
	}
	if U32(c, &cover); c.Reading() {
		s.Cover, s.LostRecords = cover&^lostRecordsBit, cover&lostRecordsBit != 0
	}
	I64(c, &s.Modified)
	s.Origin.Fields(c)
}

// ChunkPage lists chunks in the order of layer and index. The last page is empty.
//
//wire:message 545
type ChunkPage struct {
	Chunks []ChunkSummary `wire:"ChunkPageMax"`
}

// Messages by which a reconciliation chooses among damaged replicas.

// ListRebuiltGroups asks a chunkserver which replicas of a disk may lack chunks after a rebuild of the
// catalog. Answer: RebuiltGroups.
//
//wire:message 1194
type ListRebuiltGroups struct{ Disk UUID }

// RebuiltGroups lists the groups of these replicas.
//
//wire:message 1195
type RebuiltGroups struct {
	Groups []ashlar.PGID `wire:"nodeGroups"`
}

// GetContentEpoch asks when a chunk last changed. Answer: ContentEpoch.
//
//wire:message 1196
type GetContentEpoch GetContentEnd

// ContentEpoch has the epoch that the disk's catalog records for the chunk's last change, or 0.
//
//wire:message 1197
type ContentEpoch struct{ Epoch ashlar.Epoch }
