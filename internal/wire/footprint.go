package wire

import "github.com/ashlarfs/ashlar"

// These messages judge space on single disks, since 0.16.0. See docs/internals/protocol/trash.md and tier.md.
const (
	kindMeasureFootprints Kind = 1820
	kindFootprints        Kind = 1821
	kindCheckSpare        Kind = 1822
)

var (
	_ = register[MeasureFootprints]()
	_ = register[Footprints]()
	_ = register[CheckSpare]()
)

const (
	// FootprintsMax is the most layers in one MeasureFootprints.
	FootprintsMax = 1024
	// SparePercent is the part of a disk that a change of settings must leave free for clients.
	SparePercent = 10
)

// DeletedLayer names the data that a deletion would free.
type DeletedLayer struct {
	Layer ashlar.LayerID
	// Survivor, unless 0, is a child that stays. The deletion then frees only the data that this child has replaced.
	Survivor ashlar.LayerID
}

// MeasureFootprints asks a group's primary where the data of some layers is. Only the leader sends it. Answer: Footprints.
type MeasureFootprints struct {
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Layers []DeletedLayer
}

// Kind implements Message.
func (*MeasureFootprints) Kind() Kind { return kindMeasureFootprints }

// Fields implements Message.
func (m *MeasureFootprints) Fields(c *Codec) {
	U32(c, &m.Group)
	U64(c, &m.Epoch)
	List(c, &m.Layers, FootprintsMax, func(c *Codec, l *DeletedLayer) {
		U64(c, &l.Layer)
		U64(c, &l.Survivor)
	})
}

// Footprint is the space of a layer on each disk of a placement group or of a shard set.
type Footprint struct {
	Set          ShardSetID // 0 for the group's replicas
	Bytes, Files uint64
}

// Footprints describes the first layers of a MeasureFootprints, and at least one.
type Footprints struct{ Layers [][]Footprint }

// Kind implements Message.
func (*Footprints) Kind() Kind { return kindFootprints }

// Fields implements Message.
func (m *Footprints) Fields(c *Codec) {
	List(c, &m.Layers, FootprintsMax, func(c *Codec, list *[]Footprint) {
		List(c, list, ShardSetsMax+1, func(c *Codec, f *Footprint) {
			U64(c, &f.Set)
			U64(c, &f.Bytes)
			U64(c, &f.Files)
		})
	})
}

// CheckSpare asks whether a disk can take data for a cold tier, and still has SparePercent free. Only nodes send it.
// Answer: Empty, or an error of the kind NoSpace.
type CheckSpare struct {
	Disk  ashlar.DiskID
	Bytes uint64
	// Frees says that the work frees more space in Pool than it takes. It may then fill a disk, unless that
	// disk has only replicas of other pools.
	Frees bool
	Pool  uint32
}

// Kind implements Message.
func (*CheckSpare) Kind() Kind { return kindCheckSpare }

// Fields implements Message.
func (m *CheckSpare) Fields(c *Codec) {
	U32(c, &m.Disk)
	U64(c, &m.Bytes)
	Bool(c, &m.Frees)
	U32(c, &m.Pool)
}
