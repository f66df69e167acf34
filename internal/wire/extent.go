package wire

import "github.com/ashlarfs/ashlar"

// RunsMax is the most runs of data in one chunk.
const RunsMax = ashlar.ChunkSizeMax / ashlar.BlockSize / 2

// Runs asks where in [Off, Off+Len) of a chunk data is; what is not data reads
// as zeros. With Than it asks where the chunk may differ from that of another
// layer. Only the primary answers, with a RunsReply, once the writes in flight
// there are done.
//
//wire:message 85
type Runs struct {
	Address
	Off  uint32
	Len  uint32
	Than ashlar.LayerID
	// ThanGrant is the grant for Than.
	ThanGrant Grant `wire:"-"`
}

// RunsReply lists runs of data, in order: Starts and Ends in bytes of the
// chunk, whole blocks. If there are none, Next is the first chunk after this
// one that the group has anything of, or anything different, ^0 if there is none.
//
//wire:message 86
type RunsReply struct {
	Starts []uint32
	Ends   []uint32
	Next   uint32
}

func (m *RunsReply) Fields(c *Codec) {
	U32s(c, &m.Starts, RunsMax)
	U32s(c, &m.Ends, RunsMax)
	U32(c, &m.Next)
	if len(m.Starts) != len(m.Ends) {
		c.Fail("the extent list has %d start offsets but %d end offsets", len(m.Starts), len(m.Ends))
	}
}

// CopyRange is a Write of what is at SourceOff of another chunk, which the
// primary fetches itself: from its own disk, or from SourceAddr, where the
// primary of the source is. Source carries what a Read of it would. Answer:
// Empty.
//
//wire:message 87
type CopyRange struct {
	Address
	Seq       uint64
	Lowest    uint64
	Flags     uint32 // of Write
	Off       uint32
	Len       uint32
	ChunkSize uint32
	Origin
	Source     Address
	SourceAddr string `wire:"textMax"`
	SourceOff  uint32
}
