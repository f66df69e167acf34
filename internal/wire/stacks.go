package wire

import "github.com/ashlarfs/ashlar"

// Messages that correct a replica's records of which layer lies under which. They exist since 0.8.0.

// Limits of RestoreStacks.
const (
	AncestriesMax   = 4096
	MergedLayersMax = 1024
)

// ListStacks asks a replica that is being resynchronized for the stack records of the layers above
// After. Answer: LayerPage, with only Stacks set. The last page is shorter than LayerPageMax.
//
//wire:message 546
type ListStacks struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
	After ashlar.LayerID
}

// Ancestry says where the data of a layer came from.
type Ancestry struct {
	Layer  ashlar.LayerID
	Parent ashlar.LayerID   // the layer below it now, or 0
	Merged []ashlar.LayerID `wire:"MergedLayersMax"` // the layers that were merged up or down into Layer, in ascending order
}

// RestoreStacks makes an outdated replica record the freezes that it has missed. It is safe to repeat,
// and fails once the replica has recorded an epoch above Epoch. Answer: LayerPage. Its Stacks name
// each layer that the replica has yet to merge (Parent), and the layer of the request that gets its data.
//
//wire:message 547
type RestoreStacks struct {
	Disk   UUID
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Layers []Ancestry `wire:"AncestriesMax"`
}
