package wire

import "github.com/ashlarfs/ashlar"

// SumsMax is the most checksums in one data message: the blocks of a payload
// that is not aligned.
const SumsMax = ashlar.IOMax/ashlar.BlockSize + 1

// Attach shows a chunkserver the ticket of the session whose requests this
// connection will carry; sent first on a connection, and again when the
// ticket was renewed. Answer: Empty, or Auth.
//
//wire:message 80
type Attach struct {
	Ticket []byte `wire:"ticketMax"`
}

// Address names data of one chunk in the terms that every data request is
// admitted by: the placement group and its epoch (I-4), the session, the
// object and its generation (I-10).
type Address struct {
	Group   ashlar.PGID
	Epoch   ashlar.Epoch
	Session ashlar.SessionID
	Layer   ashlar.LayerID
	Gen     ashlar.Generation
	Chunk   uint32
	Grant   Grant `wire:"-"`
}

// Flags of Write.
const (
	// WriteSync asks that the data be on stable storage on every in-sync
	// member before the answer (O_SYNC, FUA).
	WriteSync = 1 << 0
	// WriteRetry says that this request was sent before, perhaps to another
	// primary (I-7).
	WriteRetry = 1 << 1
	// WriteZero says that [Off, Off+Len) becomes zeros; there is no payload.
	WriteZero = 1 << 2
	// WriteAllowed says that whoever wrote it was told that it is done: a disk that
	// is full takes it in its reserve.
	WriteAllowed = 1 << 3
)

// Write stores the payload at Off of a chunk; it is answered with Empty when
// every in-sync member has applied it. Seq numbers the session's data writes
// and stays the same in retries; Lowest is the lowest unanswered one (I-7).
// Sums are CRC-32C, one for each piece of the payload that lies in one
// 4 KiB block of the chunk; they are verified before anything is stored.
// Origin goes into the header of a chunk made by this write, so that names
// can be found from disks alone.
//
//wire:message 81
type Write struct {
	Address
	Seq       uint64
	Lowest    uint64
	Flags     uint32
	Off       uint32
	Len       uint32
	ChunkSize uint32
	Origin
	Sums []uint32 `wire:"SumsMax"`
	Data []byte   `wire:"-"` // payload; Len bytes unless WriteZero
	// By is the client key that sent the write, unless that is an administrator key. It is not sent.
	By *Principal `wire:"-"`
}

func (m *Write) Payload() []byte { return m.Data }

func (m *Write) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

// Read asks for [Off, Off+Len) of a chunk; both are multiples of the block
// size. Only the primary answers, with a ReadReply.
//
//wire:message 82
type Read struct {
	Address
	Off uint32
	Len uint32
}

// ReadReply carries the blocks asked for and their checksums, which the
// reader verifies. Zero says that all of it is zeros and there is no payload.
// A reader may set Data beforehand: the payload is received into it if it is
// large enough.
//
//wire:message 83
type ReadReply struct {
	Zero bool
	Sums []uint32 `wire:"SumsMax"`
	Data []byte   `wire:"-"` // payload
}

func (m *ReadReply) Payload() []byte { return m.Data }

func (m *ReadReply) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

func grow(b *[]byte, n int) []byte {
	if n < 0 || n > PayloadMax {
		return nil
	}
	if cap(*b) < n {
		*b = make([]byte, n)
	}
	*b = (*b)[:n]
	return *b
}

// Sync asks that every acknowledged write of an object in a group, by
// whomever, be on stable storage on all in-sync members (Address.Chunk is not
// used). Answer: Empty.
//
//wire:message 84
type Sync struct {
	Address
}

// ReadDirect asks the primary for the file of a chunk, to read it without asking each time: by a
// process of the same machine, as internal/sys/localread explains. Answer: DirectFiles. Nodes of
// e0b5218 do not know it.
//
//wire:message 235
type ReadDirect struct{ Address }

// DirectFiles tells which file it is, and of the page that says until when it may be read. Process
// is 0 if none can be read so, and File if this chunk can not be.
//
//wire:message 236
type DirectFiles struct {
	Process uint32 // whose descriptors they are
	Page    uint32
	Token   [16]byte // that is in the page
	File    uint32

	Device, Node uint64 // of the file that is meant
	ChunkSize    uint32
	Salt         uint32 // of its records
	Slot         uint32 // of the page
	Files        uint64 // the number that is there
	Fences       uint64 // likewise
	Until        int64  // the clock.Time when it is to be asked for again
}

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

// SyncBatchMax is the most syncs in one message.
const SyncBatchMax = 128

// SyncBatch is Sync for several groups whose primaries are on one node. Address.Group and
// Address.Epoch are not used. Answer: SyncBatchReply.
//
//wire:message 1530
type SyncBatch struct {
	Address
	Groups []GroupEpoch `wire:"SyncBatchMax"`
}

// ReplicaSyncBatch is ReplicaSync for several replicas on one node. Answer: SyncBatchReply.
//
//wire:message 1531
type ReplicaSyncBatch struct {
	Syncs []ReplicaSync `wire:"SyncBatchMax"`
}

// SyncBatchReply says which syncs of a batch have succeeded, in the order of the request.
// The sender repeats each of the others separately, and then learns its error.
//
//wire:message 1532
type SyncBatchReply struct {
	Synced []bool `wire:"SyncBatchMax"`
}
