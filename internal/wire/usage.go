package wire

import "github.com/ashlarfs/ashlar"

// These messages measure the used space. They exist since 0.13.0, and change nothing.
// See docs/internals/protocol/layers.md.
const (
	kindGetUsage     Kind = 1320
	kindUsageReply   Kind = 1321
	kindMeasureSpace Kind = 1322
	kindLayerSpaces  Kind = 1323
	kindGetPoolUsage Kind = 1324
)

var (
	_ = register[GetUsage]()
	_ = register[GetPoolUsage]()
	_ = register[UsageReply]()
	_ = register[MeasureSpace]()
	_ = register[LayerSpaces]()
)

// MeasuredLayersMax is the most layers in a MeasureSpace.
const MeasuredLayersMax = 1 << 16

// GetUsage asks the leader for a report of the used space. Answer: UsageReply.
type GetUsage struct {
	By           string // an report.UsageView
	Volume, Path string
	Limit        uint32
	// Refresh asks for a measurement that begins after this request.
	Refresh bool
	// Await continues a Refresh. It is the Await of the previous reply.
	Await uint64
}

// Kind implements Message.
func (*GetUsage) Kind() Kind { return kindGetUsage }

// Fields implements Message.
func (m *GetUsage) Fields(c *Codec) {
	Text(c, &m.By, ashlar.NameMax)
	Text(c, &m.Volume, ashlar.NameMax)
	Text(c, &m.Path, ashlar.PathMax)
	U32(c, &m.Limit)
	Bool(c, &m.Refresh)
	U64(c, &m.Await)
}

// GetPoolUsage is GetUsage for the data in one pool. Answer: UsageReply.
type GetPoolUsage struct {
	GetUsage
	Pool string
}

// Kind implements Message.
func (*GetPoolUsage) Kind() Kind { return kindGetPoolUsage }

// Fields implements Message.
func (m *GetPoolUsage) Fields(c *Codec) {
	m.GetUsage.Fields(c)
	Text(c, &m.Pool, ashlar.NameMax)
}

// UsageReply has the latest figures.
type UsageReply struct {
	// Await is the number of the measurement that a Refresh still waits for, or 0.
	Await uint64
	JSON  []byte // an report.Usage
}

// Kind implements Message.
func (*UsageReply) Kind() Kind { return kindUsageReply }

// Fields implements Message.
func (m *UsageReply) Fields(c *Codec) {
	U64(c, &m.Await)
	Blob(c, &m.JSON, reportMax)
}

// MeasuredLayer is a layer in a chain. A chain begins with its top layer, and each further layer is the
// parent of the one before it.
type MeasuredLayer struct {
	Layer ashlar.LayerID
	// Span is 0 for the top layer. Otherwise it is the number of layers directly above this one that
	// LayerSpace.Replaced is about.
	Span uint16
	// Sample is the most chunks of this layer that are compared block by block with the layers above.
	Sample uint16
}

// MeasureSpace asks a primary for the stored data of chains of layers. Answer: LayerSpaces.
type MeasureSpace struct {
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Term   uint64 // as in Cut
	Layers []MeasuredLayer
}

// Kind implements Message.
func (*MeasureSpace) Kind() Kind { return kindMeasureSpace }

// Fields implements Message.
func (m *MeasureSpace) Fields(c *Codec) {
	U32(c, &m.Group)
	U64(c, &m.Epoch)
	U64(c, &m.Term)
	List(c, &m.Layers, MeasuredLayersMax, func(c *Codec, l *MeasuredLayer) {
		U64(c, &l.Layer)
		U16(c, &l.Span)
		U16(c, &l.Sample)
	})
}

// LayerSpace is the data of one layer, in bytes.
type LayerSpace struct {
	Stored uint64
	// Hidden is the part of Stored that the top layer of the chain does not show.
	Hidden uint64
	// Replaced is the part of Stored that the layers in MeasuredLayer.Span overwrite or truncate.
	Replaced uint64
}

// LayerSpaces describes the first layers of a MeasureSpace: at least one chain, and only whole chains.
type LayerSpaces struct {
	List    []LayerSpace
	Sampled bool // some values of Hidden or Replaced are extrapolated
}

// Kind implements Message.
func (*LayerSpaces) Kind() Kind { return kindLayerSpaces }

// Fields implements Message.
func (m *LayerSpaces) Fields(c *Codec) {
	List(c, &m.List, MeasuredLayersMax, func(c *Codec, s *LayerSpace) {
		U64(c, &s.Stored)
		U64(c, &s.Hidden)
		U64(c, &s.Replaced)
	})
	Bool(c, &m.Sampled)
}
