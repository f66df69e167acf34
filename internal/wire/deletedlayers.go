package wire

import (
	"github.com/ashlarfs/ashlar"
)

// With these messages, a scrub frees the remains of deleted layers. They exist since 0.12.0.
const (
	kindFindDeletedLayers Kind = 1180
	kindDeletedLayers     Kind = 1181
	kindFreeLayers        Kind = 1182

	kindFindObsoleteLayers Kind = 1183 // since 0.15.0
)

var (
	_ = register[FindDeletedLayers]()
	_ = register[DeletedLayers]()
	_ = register[FreeLayers]()
	_ = register[FindObsoleteLayers]()
)

// DeletedLayersMax is the number of layers in one of these messages.
const DeletedLayersMax = 1024

// FindDeletedLayers asks the leader which of some layers it has deleted. Answer: DeletedLayers.
type FindDeletedLayers struct{ Layers []ashlar.LayerID }

// Kind implements Message.
func (*FindDeletedLayers) Kind() Kind { return kindFindDeletedLayers }

// Fields implements Message.
func (m *FindDeletedLayers) Fields(c *Codec) { U64s(c, &m.Layers, DeletedLayersMax) }

// FindObsoleteLayers is FindDeletedLayers, but also asks for the layers that a queued deletion or a running
// merge removes. Answer: DeletedLayers.
type FindObsoleteLayers struct{ FindDeletedLayers }

// Kind implements Message.
func (*FindObsoleteLayers) Kind() Kind { return kindFindObsoleteLayers }

// DeletedLayers lists the layers that the leader has found.
type DeletedLayers struct{ Layers []ashlar.LayerID }

// Kind implements Message.
func (*DeletedLayers) Kind() Kind { return kindDeletedLayers }

// Fields implements Message.
func (m *DeletedLayers) Fields(c *Codec) { U64s(c, &m.Layers, DeletedLayersMax) }

// FreeLayers asks the leader to repeat the deletion of layers in a group. The leader verifies in the
// background that no file uses them. Answer: Empty.
type FreeLayers struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	Layers  []ashlar.LayerID
}

// Kind implements Message.
func (*FreeLayers) Kind() Kind { return kindFreeLayers }

// Fields implements Message.
func (m *FreeLayers) Fields(c *Codec) {
	U64(c, &m.Session)
	U32(c, &m.Group)
	U64s(c, &m.Layers, DeletedLayersMax)
}
