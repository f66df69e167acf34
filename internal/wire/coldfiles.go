package wire

import "github.com/ashlarfs/ashlar"

// These messages find the files that depend on unavailable shard sets, since 0.15.0.

// ColdLayersMax is the most layers in one ColdLayers.
const ColdLayersMax = 4096

// ListColdLayers asks a group's primary for the layers with chunks that reference a stripe of some shard sets.
// Only the leader sends it. Answer: ColdLayers.
//
//wire:message 1630
type ListColdLayers struct {
	Group ashlar.PGID
	Epoch ashlar.Epoch
	Sets  []ShardSetID   `wire:"ShardSetsMax"` // in ascending order
	After ashlar.LayerID // the last layer of the previous page, or 0
}

// ColdLayers is a page of layers, in ascending order.
//
//wire:message 1631
type ColdLayers struct {
	Layers []ashlar.LayerID `wire:"ColdLayersMax"`
	// More says that further layers may follow. Layers must then not be empty.
	More bool
}

// ListUnavailable asks for a page of the files that use one of Groups, or have data in an unavailable shard set.
// Answer: AffectedPage.
//
//wire:message 1632
type ListUnavailable struct {
	Groups []ashlar.PGID `wire:"lossGroupsMax"`
	Cursor []byte        `wire:"ScanCursorMax"` // Next of the previous page
}
