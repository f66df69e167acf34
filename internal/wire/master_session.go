package wire

import "github.com/ashlarfs/ashlar"

// Limits of lists in this conversation.
const (
	MastersMax = 16
	opensMax   = 1 << 19 // fits BodyMax
	ticketMax  = 512
)

// FindLeader asks any node who leads. Answered without the log; a hint. With
// HoldMs the answer waits, up to so long, while the master knows of no leader
// or of none but Not, which did not answer.
//
//wire:message 16
type FindLeader struct {
	Not    string `wire:"textMax"`
	HoldMs uint32
}

// FindLeaderReply names the leader, "" if none is known, and all masters.
// Initialised tells whether the answering master holds a cluster's state or
// is waiting to be bootstrapped or added.
//
//wire:message 17
type FindLeaderReply struct {
	Leader      string `wire:"textMax"`
	Term        uint64
	Initialised bool
	Masters     []MasterAddr `wire:"MastersMax"`
}

// MasterAddr is one member of the consensus group. Started says that it has
// taken part: if its data is lost, it can not come back under this id.
type MasterAddr struct {
	ID      ashlar.MemberID
	Name    string `wire:"ashlar.NameMax"`
	Addr    string `wire:"textMax"`
	Learner bool
	Started bool
}

// SessionOpen makes a session for a client (logged). Nonce makes a retry of
// the same open return the same session.
//
//wire:message 18
type SessionOpen struct {
	Name        string `wire:"textMax"` // what the user sees: host and mount point, or command
	Incarnation ashlar.Incarnation
	Nonce       uint64
	// Leases says that it watches for recalls and may hold leases.
	Leases bool
	// Process is the process of the cluster that the session ends with, 0 for none:
	// one that is proven dead by its DeathNotice.
	Process ashlar.Incarnation
}

// SessionOpenReply carries the session and the terms of its lease: it is
// valid LeaseMs after the renewal was sent, and lost DeadMs after the last
// one. Ticket is an encoded Ticket for chunkservers.
//
//wire:message 19
type SessionOpenReply struct {
	Session ashlar.SessionID
	LeaseMs uint32
	DeadMs  uint32
	RenewMs uint32
	Term    uint64
	Cluster ashlar.ClusterID
	History ashlar.History
	Ticket  []byte `wire:"ticketMax"`
}

// SessionRenew is the heartbeat of a client session; not logged.
//
//wire:message 20
type SessionRenew struct {
	Session     ashlar.SessionID
	Incarnation ashlar.Incarnation
	Lowest      uint64 // lowest unanswered operation sequence (I-3)
}

// SessionRenewReply renews the lease. NeedHello asks for a SessionHello: the
// leader is new and does not know what the session holds.
//
//wire:message 21
type SessionRenewReply struct {
	LeaseMs   uint32
	Term      uint64
	NeedHello bool
	Ticket    []byte `wire:"ticketMax"` // a fresh one when the old one is half over
}

// SessionHello tells a new leader what a session holds. The leader takes
// operations of a session only after it. Answered with SessionRenewReply.
//
//wire:message 22
type SessionHello struct {
	Session     ashlar.SessionID
	Incarnation ashlar.Incarnation
	Generation  uint64 // of the connection; only the newest is served
	Lowest      uint64
	Opens       []ashlar.Inode `wire:"opensMax"`  // open files; unlinked ones are kept for them
	Leases      []HeldLease    `wire:"LeasesMax"` // those it goes on with; it has no others
}

// SessionClose ends a session in order (logged); what it held is released.
//
//wire:message 23
type SessionClose struct {
	Session ashlar.SessionID
	// Unsure: something that it has sent to chunkservers may still arrive there. It is
	// fenced before anything that it held is released (I-7).
	Unsure bool
}

// Ticket proves to a chunkserver that the masters know a session. MAC is the
// HMAC-SHA256 of the encoded fields before it under the ticket key, which is
// derived from the cluster secret, for a key's session from Trust.GrantKey. Expires is in the masters' time, which
// chunkservers learn with every renewal.
//
//wire:message 24
type Ticket struct {
	Cluster     ashlar.ClusterID
	History     ashlar.History
	Session     ashlar.SessionID
	Incarnation ashlar.Incarnation
	Expires     int64 // masters' time, nanoseconds since 1970
	MAC         [ProofSize]byte
}

// Signed codes the fields that MAC covers.
func (m *Ticket) Signed(c *Codec) {
	Fixed(c, m.Cluster[:])
	U32(c, &m.History)
	U64(c, &m.Session)
	U64(c, &m.Incarnation)
	I64(c, &m.Expires)
}

// Outcome asks, in an operation of another session, what became of a change of one
// that is lost. OutcomeUnknown says that it is not known any more. Answer:
// OutcomeReply.
//
//wire:message 26
type Outcome struct {
	Session ashlar.SessionID
	Seq     uint64
}

// OutcomeReply has the result that was kept of the change, encoded as the answer to
// it; or it never took effect, and never will.
//
//wire:message 27
type OutcomeReply struct {
	Done   bool
	Result []byte `wire:"BodyMax"`
}

// GetSpaceReservation asks how much its client may have closed and not written yet, in every pool
// of a volume, of which Inode is one. Answer: SpaceReservation.
//
//wire:message 148
type GetSpaceReservation struct {
	Inode ashlar.Inode
}

// SpaceReservation tells that so many bytes may be closed and not written, at any moment
// within Ms from when it was asked: disks have space for them, whatever others write.
//
//wire:message 149
type SpaceReservation struct {
	Bytes uint64
	Ms    uint32
}

// ReportReserve tells a leader how much each disk of a chunkserver keeps of its reserve for
// what clients have closed and not written. Answer: Empty.
//
//wire:message 147
type ReportReserve struct {
	Session ashlar.SessionID
	Bytes   uint64
}

// WatchStep is what a WatchVolume does.
type WatchStep uint8

// The values of WatchStep. WatchCheck and WatchResume fail with ashlar.Conflict unless the volume has a
// watch with the same owner, and no other client has changed the volume.
const (
	WatchBegin  WatchStep = iota // replaces any watch of the volume
	WatchCheck                   // changes nothing
	WatchResume                  // makes the sender the watch's client
	WatchEnd                     // ignores a watch with another owner
)

// WatchVolume makes the masters record whether any client but the sender changes a volume. After such a
// change, a CreateSnapshot with the same Owner fails with ashlar.Conflict. The message is
// the body of an Operation. Answer: Empty.
//
//wire:message 1780 change
type WatchVolume struct {
	Volume ashlar.VolumeID
	Owner  string `wire:"ashlar.NameMax"`
	Step   WatchStep
}
