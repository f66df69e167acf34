package wire

import "github.com/ashlarfs/ashlar"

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

// Messages by which masters find each other, and by which one master restarts the cluster alone.
// docs/internals/protocol/membership.md describes their use.

// GetMembership asks a master who it is and which masters it knows. Answer: Membership.
//
//wire:message 580
type GetMembership struct {
	Addr string `wire:"textMax"` // where the asking master listens, "" for a client
}

// Membership is one master's view of the group. Only Name and Addr are set if the master has no metadata.
//
//wire:message 581
type Membership struct {
	Name    string `wire:"ashlar.NameMax"`
	Addr    string `wire:"textMax"`
	Member  ashlar.MemberID
	History ashlar.History
	// Term is 0 while the master is stopped, and while its log is empty.
	Term    uint64
	Leads   bool
	Masters []MasterAddr `wire:"MastersMax"`
}

// ForceQuorum asks the master Name to restart the cluster as its only master. Answer: ForcedQuorum.
//
//wire:message 582
type ForceQuorum struct {
	Name string `wire:"ashlar.NameMax"`
	// DryRun asks only for the checks and the answer.
	DryRun bool
}

// ForcedQuorum says what a ForceQuorum gives up.
//
//wire:message 583
type ForcedQuorum struct {
	LastChange int64  // time of the newest change that the master has applied, in nanoseconds since 1970
	Missing    uint64 // number of later log entries that a disk has recorded
	// Dropped are the other masters.
	Dropped []MasterAddr `wire:"MastersMax"`
	// Silent are the chunkservers that could not be asked.
	Silent []string `wire:"SilentMax,ashlar.NameMax"`
}

// SilentMax bounds ForcedQuorum.Silent.
const SilentMax = 1024

// GetForceState asks a master for the progress of a ForceQuorum. Answer: JobState,
// which is empty if none is running.
//
//wire:message 584
type GetForceState struct{}

// Messages that detect and repair lost metadata. docs/internals/protocol/recovery.md
// describes their use. Releases without them answer Unsupported.

// Position identifies a committed entry of the masters' log.
type Position struct {
	Term  uint64
	Index uint64
	// Nonce is the random number that the leader of Term drew. Masters that
	// are restored from a backup reuse term numbers, but not nonces.
	Nonce uint64
}

// After reports whether p is later in the log than q.
func (p Position) After(q Position) bool {
	return p.Term > q.Term || p.Term == q.Term && p.Index > q.Index
}

// DiskPosition is the newest Position that a disk has recorded.
type DiskPosition struct {
	UUID     UUID
	Path     string   `wire:"ashlar.PathMax"`
	Position Position // zero if the disk has recorded none
	Used     bool     // the disk held chunks or placement groups when it was opened
}

// GetMasterState asks any master about itself. Answer: MasterState.
//
//wire:message 180
type GetMasterState struct {
	Name string `wire:"ashlar.NameMax"` // of the asking master, "" for a client
}

// MasterState describes one master. Member is 0 while the master is not a
// running member of the group; then only Damaged and Problems are set.
//
//wire:message 181
type MasterState struct {
	Member              ashlar.MemberID
	Term                uint64
	LastTerm, LastIndex uint64 // of the last entry of its log
	// Current says that the master has led, or has matched a leader's log, since it started.
	Current bool
	Damaged bool
	// Asker is the member id of the asking master. Only a leader sets it.
	Asker    ashlar.MemberID
	Problems []Problem
}

// masterProblemsMax bounds MasterState.Problems.
const masterProblemsMax = 8

func (m *MasterState) Fields(c *Codec) {
	U64(c, &m.Member)
	U64(c, &m.Term)
	U64(c, &m.LastTerm)
	U64(c, &m.LastIndex)
	Bool(c, &m.Current)
	Bool(c, &m.Damaged)
	U64(c, &m.Asker)
	List(c, &m.Problems, masterProblemsMax, func(c *Codec, r *Problem) {
		for _, s := range []*string{&r.Severity, &r.What, &r.Next, &r.Kind, &r.Subject, &r.Node, &r.Runbook} {
			Text(c, s, 4*textMax)
		}
	})
}

// RequestCheckpoint asks a master to send a checkpoint to the member Name, as
// transfer Stream. Answer: Empty, when the transfer has ended.
//
//wire:message 182
type RequestCheckpoint struct {
	Name     string `wire:"ashlar.NameMax"`
	Stream   uint64
	MinIndex uint64 // an older checkpoint is useless to the member
	// LostLog says that the member has forgotten votes or entries. Only the
	// leader serves such a request.
	LostLog bool
}

// GetDiskPositions asks a chunkserver for the positions on its disks. Answer:
// DiskPositions.
//
//wire:message 183
type GetDiskPositions struct{}

// DiskPositions lists the open disks of a chunkserver.
//
//wire:message 184
type DiskPositions struct {
	Node  string         `wire:"ashlar.NameMax"`
	Disks []DiskPosition `wire:"DisksMax"`
}

// CheckPositions asks the leader whether its history contains the positions on
// a chunkserver's disks. Answer: PositionReply, or Fenced if it does not.
//
//wire:message 185
type CheckPositions struct{ DiskPositions }

// PositionReply is the leader's current position.
//
//wire:message 186
type PositionReply struct{ Position Position }

// WaitingForNewCluster ends the text of a ProblemMasterWaiting from a master that cannot create the cluster yet.
const WaitingForNewCluster = "its directory is empty, and a new cluster is created only when all its masters respond"
