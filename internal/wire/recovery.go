package wire

import "github.com/ashlarfs/ashlar"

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
	Problems []Risk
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
	List(c, &m.Problems, masterProblemsMax, func(c *Codec, r *Risk) {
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

// WaitingForNewCluster ends the text of a RiskMasterWaiting from a master that cannot create the cluster yet.
const WaitingForNewCluster = "its directory is empty, and a new cluster is created only when all its masters respond"
