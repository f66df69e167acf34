package wire

import (
	"encoding/json"

	"github.com/ashlarfs/ashlar"
)

// StatusPageMax is the most placement groups in the reply to one GetStatusPage.
const StatusPageMax = 4096

// GetStatusPage is GetStatus for a part of the placement groups. The StatusReply lists the
// first Limit groups whose numbers are above After. It has the rest of the status only if After is 0.
//
//wire:message 850
type GetStatusPage struct {
	After ashlar.PGID
	Limit uint32 // at most StatusPageMax
}

// Limits of one explanation.
const (
	// ExplainMax is the most placement groups in one answer; the rest follows
	// by Explain.After.
	ExplainMax = 256
	// ExplainLostMax is the most nodes, and the most disks, supposed lost.
	ExplainLostMax = 256
)

// Explain asks the leader why placement groups are as they are, and what would
// become of them. It is about the groups in Groups, or those with a member on
// Disk or on Node, or if none of these is given about all of them; at most
// ExplainMax above After are answered at once. LostNodes and LostDisks are
// supposed to be gone for good from now on. Answer: ExplainReply.
//
//wire:message 203
type Explain struct {
	Groups    []ashlar.PGID `wire:"ExplainMax"`
	Disk      ashlar.DiskID
	Node      string `wire:"ashlar.NameMax"`
	After     ashlar.PGID
	LostNodes []string        `wire:"ExplainLostMax,ashlar.NameMax"`
	LostDisks []ashlar.DiskID `wire:"ExplainLostMax"`
}

// ExplainReply is an Explanation as JSON, as StatusReply is.
//
//wire:message 204
type ExplainReply struct {
	JSON []byte `wire:"BodyMax-64"`
}

// Set replaces the reply's content by e.
func (m *ExplainReply) Set(e *Explanation) (err error) {
	m.JSON, err = json.Marshal(e)
	return err
}

// Get parses the reply's content.
func (m *ExplainReply) Get() (*Explanation, error) {
	e := new(Explanation)
	if err := json.Unmarshal(m.JSON, e); err != nil {
		return nil, ashlar.E("explain", ashlar.Corrupt, "", err)
	}
	return e, nil
}

// These messages measure the used space. They change nothing.
// See docs/internals/protocol/layers.md.

// MeasuredLayersMax is the most layers in a MeasureSpace.
const MeasuredLayersMax = 1 << 16

// GetUsage asks the leader for a report of the used space. Answer: UsageReply.
//
//wire:message 1320
type GetUsage struct {
	By     string `wire:"ashlar.NameMax"` // an report.UsageView
	Volume string `wire:"ashlar.NameMax"`
	Path   string `wire:"ashlar.PathMax"`
	Limit  uint32
	// Refresh asks for a measurement that begins after this request.
	Refresh bool
	// Await continues a Refresh. It is the Await of the previous reply.
	Await uint64
}

// GetPoolUsage is GetUsage for the data in one pool. Answer: UsageReply.
//
//wire:message 1324
type GetPoolUsage struct {
	GetUsage
	Pool string `wire:"ashlar.NameMax"`
}

// UsageReply has the latest figures.
//
//wire:message 1321
type UsageReply struct {
	// Await is the number of the measurement that a Refresh still waits for, or 0.
	Await uint64
	JSON  []byte `wire:"reportMax"` // an report.Usage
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
//
//wire:message 1322
type MeasureSpace struct {
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Term   uint64          // as in Cut
	Layers []MeasuredLayer `wire:"MeasuredLayersMax"`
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
//
//wire:message 1323
type LayerSpaces struct {
	List    []LayerSpace `wire:"MeasuredLayersMax"`
	Sampled bool         // some values of Hidden or Replaced are extrapolated
}
