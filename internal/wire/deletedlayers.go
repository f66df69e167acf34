package wire

import (
	"github.com/ashlarfs/ashlar"
)

// With these messages, a scrub frees the remains of deleted layers. They exist since 0.12.0.

// DeletedLayersMax is the number of layers in one of these messages.
const DeletedLayersMax = 1024

// FindDeletedLayers asks the leader which of some layers it has deleted. Answer: DeletedLayers.
//
//wire:message 1180
type FindDeletedLayers struct {
	Layers []ashlar.LayerID `wire:"DeletedLayersMax"`
}

// FindObsoleteLayers is FindDeletedLayers, but also asks for the layers that a queued deletion or a running
// merge removes. Answer: DeletedLayers.
//
//wire:message 1183
type FindObsoleteLayers struct{ FindDeletedLayers }

// DeletedLayers lists the layers that the leader has found.
//
//wire:message 1181
type DeletedLayers struct {
	Layers []ashlar.LayerID `wire:"DeletedLayersMax"`
}

// FreeLayers asks the leader to repeat the deletion of layers in a group. The leader verifies in the
// background that no file uses them. Answer: Empty.
//
//wire:message 1182
type FreeLayers struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	Layers  []ashlar.LayerID `wire:"DeletedLayersMax"`
}
