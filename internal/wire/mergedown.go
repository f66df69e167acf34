package wire

import "github.com/ashlarfs/ashlar"

// The messages of downward merges. See docs/internals/protocol/layers.md.

// MeasureLayer asks a primary for the size of a layer, according to its catalog. Answer: LayerSize.
//
//wire:message 1120
type MeasureLayer struct {
	Group ashlar.PGID
	Epoch ashlar.Epoch
	Term  uint64 // as in Cut
	Layer ashlar.LayerID
	Limit uint64 // the count stops at this Cost
}

// LayerSize describes a layer, without the layers below it.
//
//wire:message 1121
type LayerSize struct {
	// Cost estimates the work of moving the layer, in bytes.
	Cost uint64
	// Coverage grows when data or zeros are written to new places in the layer.
	Coverage uint64
	// HidesChunks says that a truncation has hidden chunks of the layer below.
	HidesChunks bool
	// Tombstone says that the layer has GenerationMerged.
	Tombstone bool
}

// LayerOffset is a position in a layer: a chunk index and an offset in that chunk.
type LayerOffset uint64

// LayerEnd is after every chunk.
const LayerEnd = LayerOffset(HiddenNone) << 32

// OffsetIn returns the position of an offset in a chunk.
func OffsetIn(chunk, off uint32) LayerOffset { return LayerOffset(chunk)<<32 | LayerOffset(off) }

// Chunk returns the chunk index.
func (o LayerOffset) Chunk() uint32 { return uint32(o >> 32) }

// Off returns the offset in the chunk.
func (o LayerOffset) Off() uint32 { return uint32(o) }

// MergeStep is a step of MergeDown.
type MergeStep uint8

// The steps of MergeDown.
const (
	StepTrim    MergeStep = iota + 1 // remove the lower chunks that the upper layer hides
	StepUnhide                       // let the whole lower layer show
	StepCopy                         // copy the upper blocks in [From, To) into the lower layer
	StepRelease                      // remove the upper blocks in [From, To)
	StepRelink                       // put the upper layer's children on the lower layer
	StepPrune                        // remove the lower blocks in [From, To) that the upper layer covers
)

// MergeDown merges the frozen layer Upper into Lower, whose only child it is. The leader repeats it
// with From set to the last answer (MergeReply), and starts from 0 in a new epoch. The primary sends
// each Step to the other replicas, with Disk set. Answer then: Empty.
//
//wire:message 1122
type MergeDown struct {
	Disk         ashlar.DiskID
	Group        ashlar.PGID
	Epoch        ashlar.Epoch
	Term         uint64 // as in Cut
	Lower, Upper ashlar.LayerID
	// Prune says that Upper is writable and stays. Only the unused blocks of Lower are freed.
	Prune    bool
	Step     MergeStep
	From, To LayerOffset
	Gen      ashlar.Generation // that StepTrim gives to Lower
}

// SetHidden gives a syncing replica the primary's Stacked.Hidden. Unlike Catchup, it
// can raise that index. Answer: Empty.
//
//wire:message 1123
type SetHidden struct {
	Attempt
	Stacks []Stacked `wire:"GensMax"`
}
