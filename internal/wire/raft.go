package wire

// SnapshotFilesMax is the most files in a checkpoint.
const SnapshotFilesMax = 65536

// Raft carries consensus messages from one master to another, in the encoding
// of package consensus. It is not answered: consensus repeats what is lost.
//
//wire:message 160
type Raft struct {
	From uint64
	To   uint64
	Data []byte `wire:"-"` // payload
}

func (m *Raft) Payload() []byte { return m.Data }

func (m *Raft) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

// SnapshotFile is one file of a checkpoint.
type SnapshotFile struct {
	Name string `wire:"255"` // base name
	Size uint64
	Sum  uint32 // CRC-32C of the whole file
}

// SnapshotBegin announces a checkpoint for a follower that fell behind the
// log. Meta is package consensus's description of it. Stream identifies the
// transfer. Answer: Empty.
//
//wire:message 161
type SnapshotBegin struct {
	From   uint64
	To     uint64
	Stream uint64
	Meta   []byte         `wire:"1<<20"`
	Files  []SnapshotFile `wire:"SnapshotFilesMax"`
}

// SnapshotData is a piece of a checkpoint's file number File. Answer: Empty.
//
//wire:message 162
type SnapshotData struct {
	Stream uint64
	File   uint32
	Off    uint64
	Data   []byte `wire:"-"` // payload
}

func (m *SnapshotData) Payload() []byte { return m.Data }

func (m *SnapshotData) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

// SnapshotEnd says that all was sent; the receiver verifies, makes it durable
// and installs it before it answers Empty.
//
//wire:message 163
type SnapshotEnd struct {
	Stream uint64
}
