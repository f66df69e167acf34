package wire

import "github.com/ashlarfs/ashlar"

// These messages find the files that depend on unavailable shard sets, since 0.15.0.
const (
	kindListColdLayers  Kind = 1630
	kindColdLayers      Kind = 1631
	kindListUnavailable Kind = 1632
)

var (
	_ = register[ListColdLayers]()
	_ = register[ColdLayers]()
	_ = register[ListUnavailable]()
)

// ColdLayersMax is the most layers in one ColdLayers.
const ColdLayersMax = 4096

// ListColdLayers asks a group's primary for the layers with chunks that reference a stripe of some shard sets.
// Only the leader sends it. Answer: ColdLayers.
type ListColdLayers struct {
	Group ashlar.PGID
	Epoch ashlar.Epoch
	Sets  []ShardSetID   // in ascending order
	After ashlar.LayerID // the last layer of the previous page, or 0
}

// Kind implements Message.
func (*ListColdLayers) Kind() Kind { return kindListColdLayers }

// Fields implements Message.
func (m *ListColdLayers) Fields(c *Codec) {
	U32(c, &m.Group)
	U64(c, &m.Epoch)
	U64s(c, &m.Sets, ShardSetsMax)
	U64(c, &m.After)
}

// ColdLayers is a page of layers, in ascending order.
type ColdLayers struct {
	Layers []ashlar.LayerID
	// More says that further layers may follow. Layers must then not be empty.
	More bool
}

// Kind implements Message.
func (*ColdLayers) Kind() Kind { return kindColdLayers }

// Fields implements Message.
func (m *ColdLayers) Fields(c *Codec) {
	U64s(c, &m.Layers, ColdLayersMax)
	Bool(c, &m.More)
}

// ListUnavailable asks for a page of the files that use one of Groups, or have data in an unavailable shard set.
// Answer: AffectedPage.
type ListUnavailable struct {
	Groups []ashlar.PGID
	Cursor []byte // Next of the previous page
}

// Kind implements Message.
func (*ListUnavailable) Kind() Kind { return kindListUnavailable }

// Fields implements Message.
func (m *ListUnavailable) Fields(c *Codec) {
	U32s(c, &m.Groups, lossGroupsMax)
	Blob(c, &m.Cursor, ScanCursorMax)
}
