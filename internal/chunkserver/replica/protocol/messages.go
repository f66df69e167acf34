package protocol

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// Link names one attempt of a primary to make a replica follow it. A replica obeys only its highest link,
// and forgets the link when it restarts (I-4).
type Link struct {
	Epoch   ashlar.Epoch
	Attempt uint64
}

// Request is a message to a replica. Neither side may change it or its reply once they are sent.
type Request interface{ request() }

// Open starts a link. The replica first finishes its running changes. The reply has State and Results.
type Open struct {
	Config  ashlar.Group
	Attempt uint64
}

// Apply applies an operation, unless that has happened already.
type Apply struct {
	Link
	Marks Marks
	Op    *Op
}

// Mark stores marks.
type Mark struct {
	Link
	Marks Marks
	// Sync makes the marks and all earlier changes durable.
	Sync bool
}

// Room fails with NoSpace unless the disk can take a write.
type Room struct {
	Link
	Bytes uint64
	// Reserve says that the write may use the disk's reserve.
	Reserve bool
}

// List asks for the Spans that have changed after a mark, or for all layers if that is zero. The reply says
// if there are More, or if the change list has Forgotten the mark.
type List struct {
	Link
	After extent.Version
	// Previous is the last span of the previous reply.
	Previous extent.Span
}

// Scan asks for the Piece at the start of a span.
type Scan struct {
	Link
	Span    extent.Span
	Purpose Purpose
}

// Compare asks which of the primary's pieces are Different on the replica.
type Compare struct {
	Link
	Pieces []Summary
	// With ForScrubbing, the replica verifies and repairs the blocks first.
	Purpose Purpose
}

// Summary is a piece with only the number of its runs.
type Summary struct {
	extent.Span
	Record Layer
	Runs   int
	Digest [16]byte
}

// Prepare makes a replica apply the unfinished layer operations that it lacks, and doubt the results that differ.
type Prepare struct {
	Link
	Unfinished []*Op
	Loss       ashlar.Epoch
	Results    *Results
}

// Copy makes a replica equal to pieces. It fetches the bytes that it lacks.
type Copy struct {
	Link
	// At is the version of the group's last operation.
	At     extent.Version
	Pieces []*Piece
	// Keep postpones the removal of blocks, and their replacement by older versions. The reply has Spans that contain them.
	Keep bool
}

// Move is like Copy, but only takes the blocks that the replica has in layers which Compare has shown to be obsolete.
type Move Copy

// Join tells a replica that it equals the group at a mark. It syncs before its reply.
type Join struct {
	Link
	Mark extent.Version
	// Stable says that the mark is durable on all other in-sync replicas.
	Stable  bool
	Loss    ashlar.Epoch
	Results *Results
}

// Stripes asks for the Stripes that a replica references. No crash brings another one back.
type Stripes struct{ Link }

// Fetch asks any replica for Blocks by their identity. The reply has all of them, with the Data of those that are intact.
type Fetch struct {
	Blocks []extent.Block
	// Base is that of the imported blocks. Original and Unclean describe the asker.
	Base              Base
	Original, Unclean bool
	// OnlyHashes replaces the data by its hash. The hash of the other blocks is 0.
	OnlyHashes bool
}

// Inventory asks for the Entries of an imported disk: its layer records and its chunks, and which of those are doubtful or have
// changed after an epoch. The reply says if there are More, or if the disk has Forgotten them.
type Inventory struct {
	Link
	After ashlar.Epoch
	// Skip is the number of entries in the previous replies.
	Skip int
}

// Import makes a replica import a bounded part of some layers. The reply says if there is More.
type Import struct {
	Link
	Layers []ashlar.LayerID
}

// Check makes a replica compare the bytes of its imported blocks with those of the primary, whose base it names.
// The requests of a link have ascending spans. The reply has the Spans that remain.
type Check struct {
	Link
	Base  Base
	Spans []extent.Span
}

// Rebase makes a replica take the primary's base, except for the blocks that Check has not confirmed.
type Rebase struct {
	Link
	Base Base
}

// Linked is a request that a replica executes only for its current link.
type Linked interface {
	Request
	LinkID() Link
}

// LinkID implements Linked.
func (l Link) LinkID() Link { return l }

func (Link) request()   {}
func (*Open) request()  {}
func (*Fetch) request() {}

// Reply is the answer to any request. The request says which fields it has.
type Reply struct {
	// Full says that the disk may have no room for new data. Every reply has it.
	Full bool

	State           State
	Results         *Results
	Spans           []extent.Span
	More, Forgotten bool
	Piece           *Piece
	Stripes         []string
	Entries         []Entry
	// Different has indexes of the request's pieces.
	Different []int
	// Blocks also has, after a scrub, those that could not be repaired.
	Blocks []extent.Block
}
