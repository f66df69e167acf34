package wire

import "github.com/ashlarfs/ashlar"

// Messages that correct a replica's records of which layer lies under which. They exist since 0.8.0.
const (
	kindListStacks    Kind = 546
	kindRestoreStacks Kind = 547
)

var (
	_ = register[ListStacks]()
	_ = register[RestoreStacks]()
)

// Limits of RestoreStacks.
const (
	AncestriesMax   = 4096
	MergedLayersMax = 1024
)

// ListStacks asks a replica that is being resynchronized for the stack records of the layers above
// After. Answer: LayerPage, with only Stacks set. The last page is shorter than LayerPageMax.
type ListStacks struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
	After ashlar.LayerID
}

// Kind implements Message.
func (*ListStacks) Kind() Kind { return kindListStacks }

// Fields implements Message.
func (m *ListStacks) Fields(c *Codec) {
	U32(c, &m.Disk)
	U32(c, &m.Group)
	U64(c, &m.Epoch)
	U64(c, &m.After)
}

// Ancestry says where the data of a layer came from.
type Ancestry struct {
	Layer  ashlar.LayerID
	Parent ashlar.LayerID   // the layer below it now, or 0
	Merged []ashlar.LayerID // the layers that were merged up or down into Layer, in ascending order
}

// RestoreStacks makes an outdated replica record the freezes that it has missed. It is safe to repeat,
// and fails once the replica has recorded an epoch above Epoch. Answer: LayerPage. Its Stacks name
// each layer that the replica has yet to merge (Parent), and the layer of the request that gets its data.
type RestoreStacks struct {
	Disk   UUID
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Layers []Ancestry
}

// Kind implements Message.
func (*RestoreStacks) Kind() Kind { return kindRestoreStacks }

// Fields implements Message.
func (m *RestoreStacks) Fields(c *Codec) {
	Fixed(c, m.Disk[:])
	U32(c, &m.Group)
	U64(c, &m.Epoch)
	List(c, &m.Layers, AncestriesMax, func(c *Codec, a *Ancestry) {
		U64(c, &a.Layer)
		U64(c, &a.Parent)
		U64s(c, &a.Merged, MergedLayersMax)
	})
}
