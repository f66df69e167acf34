package wire

import "github.com/ashlarfs/ashlar"

// These messages judge space on single disks, since 0.16.0. See docs/internals/protocol/trash.md and tier.md.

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
//
//wire:message 1820
type MeasureFootprints struct {
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Layers []DeletedLayer `wire:"FootprintsMax"`
}

// Footprint is the space of a layer on each disk of a placement group or of a shard set.
type Footprint struct {
	Set          ShardSetID // 0 for the group's replicas
	Bytes, Files uint64
}

// Footprints describes the first layers of a MeasureFootprints, and at least one.
//
//wire:message 1821
type Footprints struct {
	Layers [][]Footprint `wire:"FootprintsMax,ShardSetsMax+1"`
}

// CheckSpare asks whether a disk can take data for a cold tier, and still has SparePercent free. Only nodes send it.
// Answer: Empty, or an error of the kind NoSpace.
//
//wire:message 1822
type CheckSpare struct {
	Disk  ashlar.DiskID
	Bytes uint64
	// Frees says that the work frees more space in Pool than it takes. It may then fill a disk, unless that
	// disk has only replicas of other pools.
	Frees bool
	Pool  uint32
}
