package wire

import "github.com/ashlarfs/ashlar"

// Messages that detect and repair lost metadata. docs/internals/protocol/recovery.md
// describes their use. Releases without them answer Unsupported.
const (
	kindGetMasterState    Kind = 180
	kindMasterState       Kind = 181
	kindRequestCheckpoint Kind = 182
	kindGetDiskPositions  Kind = 183
	kindDiskPositions     Kind = 184
	kindCheckPositions    Kind = 185
	kindPositionReply     Kind = 186
)

var (
	_ = register[GetMasterState]()
	_ = register[MasterState]()
	_ = register[RequestCheckpoint]()
	_ = register[GetDiskPositions]()
	_ = register[DiskPositions]()
	_ = register[CheckPositions]()
	_ = register[PositionReply]()
)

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

// CodePosition codes a Position.
func CodePosition(c *Codec, p *Position) {
	U64(c, &p.Term)
	U64(c, &p.Index)
	U64(c, &p.Nonce)
}

// DiskPosition is the newest Position that a disk has recorded.
type DiskPosition struct {
	UUID     UUID
	Path     string
	Position Position // zero if the disk has recorded none
	Used     bool     // the disk held chunks or placement groups when it was opened
}

func diskPosition(c *Codec, d *DiskPosition) {
	Fixed(c, d.UUID[:])
	Text(c, &d.Path, ashlar.PathMax)
	CodePosition(c, &d.Position)
	Bool(c, &d.Used)
}

// GetMasterState asks any master about itself. Answer: MasterState.
type GetMasterState struct {
	Name string // of the asking master, "" for a client
}

// Kind implements Message.
func (*GetMasterState) Kind() Kind { return kindGetMasterState }

// Fields implements Message.
func (m *GetMasterState) Fields(c *Codec) { Text(c, &m.Name, ashlar.NameMax) }

// MasterState describes one master. Member is 0 while the master is not a
// running member of the group; then only Damaged and Problems are set.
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

// Kind implements Message.
func (*MasterState) Kind() Kind { return kindMasterState }

// Fields implements Message.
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
type RequestCheckpoint struct {
	Name     string
	Stream   uint64
	MinIndex uint64 // an older checkpoint is useless to the member
	// LostLog says that the member has forgotten votes or entries. Only the
	// leader serves such a request.
	LostLog bool
}

// Kind implements Message.
func (*RequestCheckpoint) Kind() Kind { return kindRequestCheckpoint }

// Fields implements Message.
func (m *RequestCheckpoint) Fields(c *Codec) {
	Text(c, &m.Name, ashlar.NameMax)
	U64(c, &m.Stream)
	U64(c, &m.MinIndex)
	Bool(c, &m.LostLog)
}

// GetDiskPositions asks a chunkserver for the positions on its disks. Answer:
// DiskPositions.
type GetDiskPositions struct{}

// Kind implements Message.
func (*GetDiskPositions) Kind() Kind { return kindGetDiskPositions }

// Fields implements Message.
func (*GetDiskPositions) Fields(*Codec) {}

// DiskPositions lists the open disks of a chunkserver.
type DiskPositions struct {
	Node  string
	Disks []DiskPosition
}

// Kind implements Message.
func (*DiskPositions) Kind() Kind { return kindDiskPositions }

// Fields implements Message.
func (m *DiskPositions) Fields(c *Codec) {
	Text(c, &m.Node, ashlar.NameMax)
	List(c, &m.Disks, DisksMax, diskPosition)
}

// CheckPositions asks the leader whether its history contains the positions on
// a chunkserver's disks. Answer: PositionReply, or Fenced if it does not.
type CheckPositions struct{ DiskPositions }

// Kind implements Message.
func (*CheckPositions) Kind() Kind { return kindCheckPositions }

// PositionReply is the leader's current position.
type PositionReply struct{ Position Position }

// Kind implements Message.
func (*PositionReply) Kind() Kind { return kindPositionReply }

// Fields implements Message.
func (m *PositionReply) Fields(c *Codec) { CodePosition(c, &m.Position) }

// WaitingForNewCluster ends the text of a RiskMasterWaiting from a master that cannot create the cluster yet.
const WaitingForNewCluster = "its directory is empty, and a new cluster is created only when all its masters respond"
